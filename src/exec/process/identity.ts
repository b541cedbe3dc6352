/**
 * Gives each sandbox a pid and a host name that no other running one has, on any node. Programs
 * make ids from them, and name the owners of locks by them.
 */
import { randomBytes } from 'node:crypto'
import { readOrEmpty } from '../../linux/own-cgroups.ts'
import { hostNameOf } from '../../model/services/stateful.ts'
import type { StartSpec } from '../driver.ts'
import { policyOf } from '../policy.ts'

export interface Identity {
  /** The pid of the first process. Its threads and children get the following ones. */
  readonly pid: number
  readonly hostName: string
}

/** The kernel keeps lower pids for the processes of a boot. */
const pidMin = 300
const usualPidMax = 32_768
/** Each node has one of this many equal ranges of pids. */
const rangeCount = 16
/** Keeps apart two nodes that share a range, because their ids differ by 16. */
const sharedRangeShift = 37

export function readPidMax(): number {
  return Number(readOrEmpty('/proc/sys/kernel/pid_max')) || usualPidMax
}

/**
 * The first pid of a node's sandbox number `index`. Each one halves a largest gap between the
 * earlier ones, which leaves the most room for their children. Pure.
 */
export function pidOf(nodeId: number, index: number, pidMax: number): number {
  const rangeSize = Math.floor((pidMax - pidMin) / rangeCount)
  let fraction = 0
  for (let bits = index, part = 0.5; bits > 0; bits >>= 1, part /= 2) fraction += (bits & 1) * part
  const shift = Math.floor((nodeId - 1) / rangeCount) * sharedRangeShift
  const offset = (Math.floor(fraction * rangeSize) + shift) % rangeSize
  return pidMin + ((nodeId - 1) % rangeCount) * rangeSize + offset
}

export type Named = Pick<
  StartSpec,
  'fnName' | 'purpose' | 'process' | 'isService' | 'holdsState' | 'instancesMax'
>

/** Servers file their data under the host name, so with state it must never change. Pure. */
export function fixedHostNameOf(spec: Named): string | undefined {
  if (!policyOf(spec, spec.purpose).hasFixedHostName) return undefined
  if (spec.purpose === 'worker') return hostNameOf(spec.fnName, spec.process)
  return spec.isService || spec.instancesMax === 1 ? 'localhost' : undefined
}

export class Identities {
  readonly #nodeId: () => number
  readonly #pidMax: number
  /** Tells apart servers that are not in one cluster. */
  readonly #tag = randomBytes(3).toString('hex')
  readonly #taken = new Set<number>()

  constructor(nodeId: () => number, pidMax: number) {
    this.#nodeId = nodeId
    this.#pidMax = pidMax
  }

  /** Takes the lowest free number, so that few names are ever needed. A spare has no `owner`. */
  take(owner: Named | undefined): Identity & Disposable {
    let index = 0
    while (this.#taken.has(index)) index += 1
    this.#taken.add(index)
    const nodeId = this.#nodeId()
    return {
      pid: pidOf(nodeId, index, this.#pidMax),
      hostName: (owner && fixedHostNameOf(owner)) ?? `fnd-${this.#tag}-${nodeId}-${index + 1}`,
      [Symbol.dispose]: () => void this.#taken.delete(index),
    }
  }
}
