/**
 * Which functions hold state, and so cannot be thrown away and started again at will.
 * docs/decisions/0037-stateful-services.md lists what fnd does differently for them. Pure.
 */
import type { Fn } from './objects.ts'
import { hasTcpPorts } from './private-ports.ts'
import { volumesSetting } from './volume-settings.ts'

/** A private port counts without a volume too: a cache or a broker has its state in memory. */
export function holdsState(fn: Pick<Fn, 'annotations'>): boolean {
  return fn.annotations[volumesSetting] !== undefined || hasTcpPorts(fn)
}
