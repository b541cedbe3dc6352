/**
 * Decides which paths a listener serves. Pure. The console's origin never runs a function, because
 * a function's page could read the console's credential there.
 */

const healthPath = /^\/(?:healthz|readyz|version)?$/
const callPath = /^\/(?:t|r|invoke)(?:\/|$)/
/** The `Location` of a queued call, which its caller follows without a token. */
const signedCallPath = /^\/fnd\/v1\/calls\/[\w-]+\.[\w-]+(?:\/response|\/redrive)?$/
const adminPath = /^\/(?:fnd|v1|v2|tasks|1\/lb)(?:\/|$)/
const monitoringPath = /^\/(?:metrics|stats)$/

/** `calls` is the main listener when there is an admin listener. */
export type Side = 'calls' | 'admin' | 'console'

export function isCallPath(path: string): boolean {
  return callPath.test(path)
}

export function isMonitoringPath(path: string): boolean {
  return monitoringPath.test(path)
}

export function serves(side: Side, path: string): boolean {
  if (healthPath.test(path)) return true
  if (side === 'calls') return callPath.test(path) || signedCallPath.test(path)
  // The console's port opens without a setting, so it has nothing that needs no token.
  return adminPath.test(path) || (side === 'admin' && monitoringPath.test(path))
}
