/** A real pool and its memory accounting, on a simulated host and in simulated time. */
import type { ActiveCall, RunningInstance } from '../../../src/exec/calls/active-call.ts'
import type { Exit, FnSpec } from '../../../src/exec/driver.ts'
import { NodeMemory, watchfulMs } from '../../../src/exec/memory/node-memory.ts'
import { Pool } from '../../../src/exec/pool/pool.ts'
import { specOf } from '../../contract/driver.ts'

const limits = { startsMax: 8, cpus: 1, waitingPerFnMax: 1, waitingMax: 1, waitMs: 1 }
export const reserveMb = 192

/** An always-on service. */
export class Service {
  usedMb = 0
  /** MiB a second. */
  leaksMb = 0
  starts = 0
  /** It exits this long after its stop signal. */
  stopMs = 1000
  /** What it holds at each start. */
  readonly startMb: number
  exit: (() => void) | undefined
  exitAtMs = Number.POSITIVE_INFINITY

  constructor(startMb: number) {
    this.startMb = startMb
  }
}

export class SimulatedNode {
  /** What fnd, Docker and other programs use. */
  outsideMb = 300
  /** `signal NAME` and `kill NAME`, in order. */
  readonly ends: string[] = []
  leastAvailableMb = Number.POSITIVE_INFINITY
  readonly pool: Pool<ActiveCall>
  readonly memory: NodeMemory
  #nowMs = 0
  readonly services = new Map<string, Service>()
  readonly #specs = new Map<string, FnSpec>()
  readonly #running = new Map<number, RunningInstance>()

  constructor(totalMbMax = 2048 - reserveMb, fitBuffers?: (freeBytes: number) => boolean) {
    this.pool = new Pool({ ...limits, memoryMbMax: totalMbMax })
    this.memory = new NodeMemory({
      pool: this.pool,
      host: { reserveMb, usableMb: 2048 - reserveMb, availableMb: () => this.availableMb },
      totalMbMax,
      fitBuffers,
      specs: this.#specs,
      instances: () => this.#running.values(),
      hurryStops() {},
      interrupt() {},
      wake() {},
      changePool: change => change(this.#nowMs),
      nowMs: () => this.#nowMs,
      onEnded: undefined,
    })
  }

  get availableMb(): number {
    return this.services.values().reduce((mb, one) => mb - one.usedMb, 2048 - this.outsideMb)
  }

  async add(name: string, startMb: number, more: Partial<FnSpec> = {}): Promise<Service> {
    const names = { key: name, fnId: name, appId: name, appName: name, fnName: 'web' }
    const spec = { ...specOf('image'), ...names, memoryMb: 4096, isService: true, ...more }
    const service = this.services.get(name) ?? new Service(startMb)
    this.services.set(name, service)
    this.#specs.set(name, spec)
    this.pool.define(spec, this.#nowMs)
    this.pool.keep(name, { keepsOne: true }, this.#nowMs)
    await this.run(0.2)
    return service
  }

  /** `each` runs before every reading. */
  async run(seconds: number, each?: () => void): Promise<void> {
    for (let leftMs = seconds * 1000; leftMs > 0; leftMs -= watchfulMs) {
      this.#nowMs += watchfulMs
      each?.()
      for (const one of this.services.values()) {
        if (one.usedMb > 0) one.usedMb += (one.leaksMb * watchfulMs) / 1000
        if (one.exitAtMs <= this.#nowMs) one.exit?.()
      }
      await Promise.resolve().then()
      this.leastAvailableMb = Math.min(this.leastAvailableMb, this.availableMb)
      this.memory.sweep(this.#nowMs, false)
      this.pool.tick(this.#nowMs)
      for (const effect of this.pool.takeEffects()) {
        if (effect.do === 'start') this.#start(effect.instance, effect.key)
      }
    }
  }

  #start(id: number, name: string): void {
    const [spec, service] = [this.#specs.get(name), this.services.get(name)]
    if (spec === undefined || service === undefined) throw new Error(`${name} is not defined`)
    this.#running.set(id, { id, spec, instance: null } as unknown as RunningInstance)
    const reservation = this.memory.follow(id, spec)
    const { promise: released, resolve } = Promise.withResolvers<Exit>()
    service.starts += 1
    service.usedMb = service.startMb
    reservation.measure({ ...spec, purpose: 'instance', process: 'web' }).onSpawn?.({
      released,
      heldBytes: () => service.usedMb * 2 ** 20,
      endForNode: (nodeMemory, graceMs) => {
        this.ends.push(`${graceMs > 0 ? 'signal' : 'kill'} ${name}`)
        service.exitAtMs = this.#nowMs + Math.min(graceMs, service.stopMs)
        service.exit = () => {
          Object.assign(service, { usedMb: 0, leaksMb: 0, exit: undefined })
          resolve({ code: null, signal: 'SIGKILL', outOfMemory: false, nodeMemory })
        }
      },
    })
    void released.then(() => {
      this.#running.delete(id)
      reservation[Symbol.dispose]()
      this.pool.gone(id, this.#nowMs)
    })
    reservation.markReady()
    if (!reservation.isRevoked) this.pool.ready(id, this.#nowMs)
  }
}
