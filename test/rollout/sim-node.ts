/** One run of a node's process: the real rollout code and pool, with simulated instances. */
import { FndError } from '../../src/base/errors.ts'
import type { FnSpec } from '../../src/exec/driver.ts'
import { Invocations } from '../../src/exec/invocations.ts'
import { type Effect, Pool, sweepMs } from '../../src/exec/pool/pool.ts'
import { Specs } from '../../src/exec/specs/specs.ts'
import { withoutRollout } from '../../src/model/deploys/rollout.ts'
import { type CoordinatorDeps, RolloutCoordinator } from '../../src/rollout/coordinator.ts'
import { type StandbyDeps, Standbys } from '../../src/rollout/standbys.ts'
import type { StateDb } from '../../src/store/state/db.ts'
import { queriesOf } from '../../src/store/state/kinds.ts'
import { RouteTable } from '../../src/store/state/routing/routes.ts'
import type { FnRoute } from '../../src/store/state/state.ts'
import type { World } from '../sim/world.ts'
import { SimVolumes, SimWorkers } from './sim-service.ts'

/** What survives a kill. */
export interface Machine {
  readonly id: number
  readonly memoryMb: number
  readonly db: StateDb
}

export function specsOf(db: StateDb): Specs {
  // Functions that run from images need no bundles.
  return new Specs(
    { store: { state: queriesOf(db.rows), versions: { numberOf: () => undefined } } } as never,
    Infinity,
  )
}

export function isBroken({ image, env, secrets }: FnSpec): boolean {
  return JSON.stringify([image, env, secrets]).includes('broken')
}

export class SimNode {
  readonly machine: Machine
  readonly routes: RouteTable
  readonly pool: Pool<object>
  readonly standbys: Standbys
  readonly coordinator: RolloutCoordinator
  readonly volumes: SimVolumes = new SimVolumes(this)
  readonly workers: SimWorkers
  readonly defined = new Map<string, FnSpec>()
  readonly instances = new Map<number, { readonly spec: FnSpec; isReady: boolean }>()
  isAlive = true
  /** Until then it applies no entries, and so sends no reports. */
  stalledUntilMs = 0
  readonly #world: World
  readonly #invocations: Invocations

  constructor(world: World, machine: Machine, leader: CoordinatorDeps) {
    const { id, db, memoryMb } = machine
    this.#world = world
    this.machine = machine
    this.routes = new RouteTable(db.rows)
    const queue = { waitingPerFnMax: 10, waitingMax: 10, waitMs: 2000 }
    this.pool = new Pool({ memoryMbMax: memoryMb, startsMax: 2, cpus: 1, ...queue })
    const specs = specsOf(db)
    this.workers = new SimWorkers(world, this, specs)
    const pool = this.#managedPool()
    this.#invocations = new Invocations({
      runner: {} as never,
      pool: pool as never,
      specOf: route => {
        const spec = specs.of(
          route.rollout?.steps[id] === 'replace' ? withoutRollout(route) : route,
        )
        return this.volumes.admits(spec)
          ? spec
          : { ...spec, key: `${spec.key}-closed`, instancesMin: 0 }
      },
    })
    this.standbys = new Standbys({
      nodeId: id,
      pool,
      oldKeyOf: route => specs.of(route).key,
      servingSpecOf: route => this.servingSpecOf(route),
      loadSpec: async route => {
        await new Promise<void>(resolve => this.after(world.prng.exponential(30), resolve))
        return { ...specs.of(route), isStandby: true }
      },
      workersOf: route => this.workers.reportsOf(route),
      volumes: this.volumes,
      canariesOf: () => [],
      whyUnfit: () => undefined,
      isDraining: () => false,
    })
    this.coordinator = new RolloutCoordinator(leader)
    db.onChanges(changes => this.routes.update(changes))
    this.routes.follow(({ fnId, after }) => {
      this.#invocations.routeChanged(fnId, after)
      this.standbys.update(fnId, after)
      this.coordinator.update(fnId, after)
      if (after !== undefined) this.workers.update(after)
    })
    this.after(0, () => this.#tick())
  }

  after(delayMs: number, run: () => void): void {
    this.#world.after(delayMs, () => this.isAlive && run())
  }

  routeOf(fnId: string): FnRoute {
    return this.routes.fnById(fnId) as FnRoute
  }

  servingSpecOf(route: FnRoute): FnSpec {
    return this.#invocations.specOf(route)
  }

  /** Whether a call would find a ready instance here. */
  serves(fnId: string): boolean {
    const { key } = this.servingSpecOf(this.routeOf(fnId))
    return this.hasReady(key)
  }

  hasReady(key: string): boolean {
    return [...this.instances.values()].some(one => one.isReady && one.spec.key === key)
  }

  call(fnId: string): void {
    const { key, volume } = this.servingSpecOf(this.routeOf(fnId))
    if (volume && this.volumes.refusalOf(volume)) return
    const slot = this.#change(nowMs => this.pool.acquire(key, {}, nowMs))
    if (typeof slot === 'number') this.#runCall(slot)
  }

  #managedPool(): StandbyDeps['pool'] {
    const { pool } = this
    return {
      define: spec => {
        this.defined.set(spec.key, spec)
        this.#change(nowMs => pool.define(spec, nowMs))
      },
      retire: key => this.#change(nowMs => pool.retire(key, nowMs)),
      prewarm: (key, slots) => this.#change(nowMs => pool.prewarm(key, slots, nowMs)),
      keep: (key, keep) => this.#change(nowMs => pool.keep(key, keep, nowMs)),
      holdingOf: key => pool.holdingOf(key),
      stats: () => pool.stats(),
    }
  }

  #tick(): void {
    for (const route of this.routes.all()) {
      const { id } = route.fn
      void this.volumes.advance(route, () => this.#invocations.routeChanged(id, this.routeOf(id)))
    }
    this.#change(nowMs => this.pool.tick(nowMs))
    this.coordinator.round().catch(cause => {
      this.#world.violation ??= cause
    })
    this.after(sweepMs, () => this.#tick())
  }

  #change<T>(change: (nowMs: number) => T): T {
    const result = change(this.#world.nowMs)
    for (const effect of this.pool.takeEffects()) this.#apply(effect)
    return result
  }

  #apply(effect: Effect<object>): void {
    if (effect.do === 'assign') this.#runCall(effect.instance)
    else if (effect.do === 'start') this.#start(effect.instance, effect.key)
    else if (effect.do === 'stop') {
      this.#note('stops', effect.key)
      this.instances.delete(effect.instance)
    }
  }

  #runCall(id: number): void {
    const runMs = 1 + this.#world.prng.exponential(150)
    this.after(runMs, () => this.#change(nowMs => this.pool.release(id, runMs, 'keep', nowMs)))
  }

  #start(id: number, key: string): void {
    const { prng } = this.#world
    const instance = { spec: this.defined.get(key) as FnSpec, isReady: false }
    this.instances.set(id, instance)
    this.#note('starts', key)
    this.after(prng.chance(0.1) ? prng.between(1000, 4000) : prng.between(20, 300), () => {
      if (!this.instances.has(id)) return
      instance.isReady = !isBroken(instance.spec)
      this.#note(instance.isReady ? 'has started' : 'cannot start', key)
      if (instance.isReady) return this.#change(nowMs => this.pool.ready(id, nowMs))
      this.instances.delete(id)
      const error = new FndError('function-died')
      this.standbys.onStartFailed(instance.spec, error)
      this.#change(nowMs => this.pool.failed(id, error.code, undefined, nowMs))
    })
  }

  #note(what: string, key: string): void {
    const { fnId } = this.defined.get(key) as FnSpec
    this.#world.note(`node ${this.machine.id} ${what} ${fnId} ${key.slice(0, 4)}`)
  }
}
