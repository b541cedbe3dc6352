/** The servers behind `fnd lb`: their health, their load, and which one gets a request. */
import { FndError } from '../../base/errors.ts'
import type { NodeCandidate } from '../../lb/candidate.ts'
import { chooseNode } from '../../lb/placement.ts'
import { distanceOf, hashOf } from '../../lb/rendezvous.ts'
import { type Sample, Throughput } from './throughput.ts'

/** How many probes in a row change a server's health. */
export interface Thresholds {
  readonly healthy: number
  readonly unhealthy: number
}

const upstreamsMax = 1000
/** A function that waits longer than this on one server spills over to the next. */
const spillWaitMs = 500
const waitHalfLifeMs = 5000
const waitsMax = 10_000
/** A server with fewer requests than this is never full, however idle the others are. */
const runningMin = 8

export class Upstream {
  readonly address: string
  readonly id: number
  readonly throughput = new Throughput()
  /** Undefined before the first probe, which decides either way. */
  isHealthy: boolean | undefined
  /** Requests whose response has not started. */
  running = 0
  #contraryProbes = 0
  readonly #waits = new Map<string, { readonly ms: number; readonly atMs: number }>()

  constructor(address: string) {
    this.address = address
    this.id = hashOf(address)
  }

  recordProbe(isGood: boolean, { healthy, unhealthy }: Thresholds): void {
    this.#contraryProbes = isGood === this.isHealthy ? 0 : this.#contraryProbes + 1
    const needed = isGood ? healthy : unhealthy
    if (this.isHealthy === undefined || this.#contraryProbes >= needed) this.setHealthy(isGood)
  }

  setHealthy(isHealthy: boolean): void {
    this.isHealthy = isHealthy
    this.#contraryProbes = 0
  }

  /** The average starts at 0, so that one cold start does not move a function. */
  recordResponse(key: string, waitMs: number, nowMs: number): void {
    this.throughput.count(key, waitMs, nowMs)
    const ms = 0.9 * this.waitMs(key, nowMs) + 0.1 * waitMs
    if (this.#waits.size >= waitsMax) this.#waits.clear()
    if (ms < 1) this.#waits.delete(key)
    else this.#waits.set(key, { ms, atMs: nowMs })
  }

  /** The average decays, or a server that gets no calls would never recover. */
  waitMs(key: string, nowMs: number): number {
    const wait = this.#waits.get(key)
    return wait === undefined ? 0 : wait.ms / 2 ** ((nowMs - wait.atMs) / waitHalfLifeMs)
  }
}

export class Upstreams {
  /** In the order in which they were added. */
  all: readonly Upstream[] = []

  add(address: string): void {
    if (this.all.some(one => one.address === address)) return
    if (this.all.length >= upstreamsMax) {
      const message = `the limit of ${upstreamsMax} nodes is reached; remove one first`
      throw new FndError('invalid-field', { message })
    }
    this.all = [...this.all, new Upstream(address)]
  }

  remove(address: string): void {
    this.all = this.all.filter(one => one.address !== address)
  }

  list(): Record<string, 'online' | 'offline'> {
    return Object.fromEntries(
      this.all.map(one => [one.address, one.isHealthy ? 'online' : 'offline']),
    )
  }

  samples(nowMs: number): Sample[] {
    return this.all.flatMap(one => one.throughput.samples(one.address, nowMs))
  }

  /** `key` is the request's path. Undefined when no server is healthy. */
  choose(key: string, nowMs: number): Upstream | undefined {
    const healthy = this.all.filter(one => one.isHealthy)
    // Old servers and fnd have different databases, and a client must read what it wrote.
    if (/^\/(v1|v2|fnd)\//.test(key)) return healthy[0]
    const hash = hashOf(key)
    healthy.sort((a, b) => distanceOf(hash, a.id, 1) - distanceOf(hash, b.id, 1))
    const mean = healthy.reduce((sum, one) => sum + one.running, 1) / healthy.length
    const runningMax = Math.max(runningMin, 1.25 * mean)
    const candidates = healthy.map((one, index) => {
      const load = Math.max(one.running / runningMax, one.waitMs(key, nowMs) / spillWaitMs)
      return candidateOf(index, one.running, load)
    })
    const choice = chooseNode(candidates, 0)
    return choice && healthy[choice.to.node]
  }
}

/** A plain server reports no instances. It either has capacity or, from a `load` of 1, is full. */
function candidateOf(node: number, running: number, load: number): NodeCandidate {
  const isFull = load >= 1
  return {
    node,
    running,
    isLocal: false,
    isQuick: false,
    exclusion: undefined,
    idleMs: undefined,
    free: 0,
    startingSlots: 0,
    paused: 0,
    hasInstances: isFull,
    ready: 0,
    starting: 0,
    isLeaving: false,
    hasMemory: !isFull,
    busy: isFull ? 1 : 0,
    waitMs: load * spillWaitMs,
  }
}
