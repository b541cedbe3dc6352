import { hostname, networkInterfaces } from 'node:os'
import { isLoopback } from '../base/parse/address.ts'

/** Whether `host` is this machine, so that a token which is sent to it crosses no network. */
export function isThisHost(host: string): boolean {
  const bare = host.replace(/^\[|\]$/g, '')
  if (isLoopback(bare) || bare === '0.0.0.0' || bare === '::' || bare === hostname()) return true
  return Object.values(networkInterfaces()).some(list => list?.some(one => one.address === bare))
}
