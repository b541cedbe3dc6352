/** Decides which test files belong to a tier, and when each of them starts. */

/** These tests depend on Raft's timeouts under load, so no other cluster runs beside them. */
const exclusive = /^test\/system\/chaos\//
/** These tests use one core and no cluster, so one of them may run beside an exclusive file. */
const computing = /^test\/system\/(store\/|long\/(sim|store-crash|forms|platforms|\w+-model)\.)/
/** These tests mostly wait for a long timer, so they start first and take no slot. */
const sleeping =
  /^test\/(system\/long\/(scale-hint|autoscaler)|cluster\/members\/members|logs\/syslog\/sender)\./
/** Folders with long files start first, so that no file is left running alone at the end. */
const slowSystem = 'cluster|console|recipes|services?|tls|upgrade'
const slow = new RegExp(`^test/(cluster-e2e|deploy|docs|e2e|sim|system/(${slowSystem}))\\b`)
/** Functions run in the sandbox only under root, so both tiers have the tests that depend on it. */
const sandboxed =
  /^test\/e2e\/(bad-jobs|errors|instances|life|limits|listener|odd-bundles|recall|samples|slices)\./

export interface Jobs {
  /** How many files run at once. */
  readonly usual: number
  /** How many may run while those mostly wait. */
  readonly max: number
}

/** Returns the files of a tier in the order in which they start. */
export function filesOfTier(files: readonly string[], isSystem: boolean): string[] {
  const rank = (file: string) => (exclusive.test(file) ? 0 : slow.test(file) ? 1 : 2)
  return files
    .filter(file => file.startsWith('test/system/') === isSystem || sandboxed.test(file))
    .sort((a, b) => rank(a) - rank(b) || a.localeCompare(b))
}

/** Returns the waiting file that may start now, if there is one. */
export function nextFile(
  waiting: readonly string[],
  started: readonly string[],
  jobs: Jobs,
  isMachineIdle: boolean,
): string | undefined {
  const sleeper = waiting.find(file => sleeping.test(file))
  if (sleeper !== undefined) return sleeper
  const running = started.filter(file => !sleeping.test(file))
  if (running.length >= (isMachineIdle ? jobs.max : jobs.usual)) return undefined
  if (!running.some(file => exclusive.test(file))) return waiting[0]
  return running.length === 1 ? waiting.find(file => computing.test(file)) : undefined
}
