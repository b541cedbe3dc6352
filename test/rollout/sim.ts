/** One seed of the rollout simulation: random changes and faults, and the invariants. */
import { onFault } from '../../src/base/faults.ts'
import { withoutRollout } from '../../src/model/deploys/rollout.ts'
import { volumesSetting } from '../../src/model/volumes/volume-settings.ts'
import { replacesInstances } from '../../src/rollout/affected.ts'
import { commandVersion } from '../../src/store/state/codec.ts'
import type { Command } from '../../src/store/state/commands.ts'
import type { FnRoute } from '../../src/store/state/state.ts'
import { transitionsOf } from '../../src/store/state/transition.ts'
import { World } from '../sim/world.ts'
import { aFn, anApp } from '../store/sample.ts'
import { SimCluster } from './sim-cluster.ts'
import { isBroken } from './sim-node.ts'
import { breaksWorkers, home, namesOf } from './sim-service.ts'

const instanceMb = 128
const faultsEndMs = 20_000
/** Far less than `rolloutMsMax`, so that a rollout that is stuck does not count as failed. */
const settleMsMax = 60_000

/** What the functions have besides instances. */
export interface Features {
  readonly hasWorkers?: boolean
  readonly hasVolume?: boolean
}

export async function simulate(
  seed: number,
  features: Features,
  isVerbose = false,
): Promise<World> {
  const world = new World(seed, isVerbose)
  using _ = onFault(cause => {
    world.violation ??= cause as Error
  })
  using simulation = new Simulation(world, features)
  try {
    await simulation.run()
  } catch (cause) {
    world.violation ??= cause as Error
  }
  return world
}

class Simulation implements Disposable {
  readonly #world: World
  readonly #features: Features
  readonly #cluster: SimCluster
  readonly #fnIds: readonly [string, ...string[]]
  readonly #instancesMin: number
  readonly #hasFaults: boolean
  /** Whether some node must have a ready instance at all times. */
  readonly #isPauseless: boolean
  readonly #hasServed = new Set<string>()
  #changes = 0

  constructor(world: World, features: Features) {
    const { prng } = world
    this.#world = world
    this.#features = features
    this.#fnIds = prng.chance(0.5) ? ['f'] : ['f', 'g']
    this.#instancesMin = prng.pick([0, 1, 1])
    this.#hasFaults = prng.chance(0.5)
    const { length } = this.#fnIds
    const spares = Array.from({ length: prng.between(1, 3) }, () => prng.pick([0, 0, 1, length]))
    const hasRoom = spares.length > 1 || spares[0] === length
    this.#isPauseless = !this.#hasFaults && hasRoom && this.#instancesMin > 0 && !features.hasVolume
    world.line(`spare instances ${spares}, min-instances ${this.#instancesMin}`)
    const annotations = {
      'fnd.io/min-instances': `${this.#instancesMin}`,
      'fnd.io/max-instances': '1',
      ...(features.hasWorkers && { 'fnd.io/processes': '"worker=2"' }),
      ...(features.hasVolume && { [volumesSetting]: '"/data"' }),
    }
    const memoriesMb = spares.map(spare => (length + spare) * instanceMb)
    this.#cluster = new SimCluster(world, memoriesMb, [
      { type: 'cluster.version', version: commandVersion },
      { type: 'app.create', app: anApp('a') },
      ...this.#fnIds.map(id => ({ type: 'fn.create', fn: aFn(id, 'a', { annotations }) }) as const),
    ])
    this.#cluster.onCommit = command => this.#watch(command)
  }

  async run(): Promise<void> {
    const world = this.#world
    const { prng } = world
    await this.#runUntil(() => world.nowMs > 4500)
    this.#repeat(prng.pick([300, 1000, 3000]) * (this.#features.hasWorkers ? 3 : 1), () =>
      this.#change(),
    )
    this.#repeat(prng.pick([100, 2000]), () =>
      prng.pick(this.#cluster.nodes)?.call(prng.pick(this.#fnIds)),
    )
    if (this.#hasFaults) this.#repeat(1500, () => this.#injectFault())
    await this.#runUntil(() => world.nowMs > faultsEndMs + 3000)
    await this.#runUntil(() => this.#unsettled() === undefined || world.nowMs > settleMsMax)
    const problem = this.#unsettled()
    if (problem !== undefined) world.fail(`after the faults, ${problem}`)
  }

  [Symbol.dispose](): void {
    this.#cluster[Symbol.dispose]()
  }

  async #runUntil(isDone: () => boolean): Promise<void> {
    while (!isDone() && this.#world.step()) {
      // Lets the promise chains of the event run to their end.
      for (let turn = 0; turn < 6; turn += 1) await undefined
      if (this.#world.violation) throw this.#world.violation
      this.#check()
    }
  }

  #repeat(meanMs: number, run: () => void): void {
    this.#world.after(this.#world.prng.exponential(meanMs), () => {
      if (this.#world.nowMs > faultsEndMs) return
      run()
      this.#repeat(meanMs, run)
    })
  }

  #change(): void {
    const { prng, nowMs } = this.#world
    const count = ++this.#changes
    const starting = this.#features.hasWorkers && prng.chance(0.25) ? 'crashing' : 'good'
    const value = `${prng.chance(0.15) ? 'broken' : starting}-${count}`
    const [id, atMs] = [prng.pick(this.#fnIds), Math.floor(nowMs)]
    const set = { KEY: `v1.${value}` }
    const command = prng.pick<Command>([
      { type: 'fn.deploy', id, atMs, patch: { image: value } },
      { type: 'app.update', id: 'a', atMs, patch: { config: { MODE: value } } },
      { type: 'secrets.update', appId: 'a', fnId: id, atMs, set, unset: [] },
      { type: 'fn.traffic', id, atMs, shares: [{ version: prng.between(1, 2), percent: 100 }] },
      { type: 'fn.restart', id, atMs, stopsFirst: false },
    ])
    const changes = transitionsOf(this.#cluster, command).flatMap(({ fns }) => fns)
    const fnIds = changes.filter(replacesInstances).flatMap(({ before }) => before?.fn.id ?? [])
    this.#cluster.commit({ ...command, rollout: { id: `r${count}`, atMs, fnIds } })
  }

  #injectFault(): void {
    const world = this.#world
    const { nodes, leader } = this.#cluster
    const node = world.prng.chance(0.4) ? leader : world.prng.pick(nodes)
    if (node === undefined) return
    if (node !== leader && world.prng.chance(0.3)) {
      node.stalledUntilMs = world.nowMs + world.prng.between(500, 8000)
      return world.note('stalls', node.machine.id, node.stalledUntilMs)
    }
    if (this.#routes().some(isRunning)) world.count(node === leader ? 'leader killed' : 'killed')
    const isHome = this.#features.hasVolume && node.machine.id === home
    if (isHome && this.#routes().some(isRunning)) world.count('home killed')
    this.#cluster.kill(node, world.prng.between(50, 3000))
  }

  #routes(): FnRoute[] {
    return this.#cluster.routes.fnsOfApp('a')
  }

  #watch(command: Command): () => void {
    const { specs } = this.#cluster
    const count = () => this.#world.count('step' in command ? command.step : command.type)
    if (command.type !== 'rollout.finish' && command.type !== 'rollout.fail') return count
    const route = this.#cluster.routes.fnById(command.fnId) as FnRoute
    const spec = specs.of(withoutRollout(route))
    const canStart = !isBroken(spec) && !breaksWorkers(spec)
    return () => {
      count()
      if (!canStart && !isBroken(spec)) this.#world.count('failed by a worker')
      if (canStart === (command.type === 'rollout.finish')) return
      this.#world.fail(`${command.type} of a version that ${canStart ? 'starts' : 'cannot start'}`)
    }
  }

  #check(): void {
    const { nodes, specs } = this.#cluster
    for (const { instances, machine } of nodes) {
      if (instances.size * instanceMb > machine.memoryMb) this.#world.fail('memory is exceeded')
    }
    for (const route of this.#routes()) {
      const { fn, rollout } = route
      this.#checkOverlap(fn.id)
      if (nodes.some(node => node.serves(fn.id))) this.#hasServed.add(fn.id)
      else if (this.#isPauseless && this.#hasServed.has(fn.id)) {
        // A node that lags applies the switch before it runs a forwarded call.
        const { key } = specs.of(route)
        if (!nodes.some(node => node.hasReady(key))) this.#world.fail(`no node serves ${fn.id}`)
      }
      if (this.#hasFaults || rollout === undefined) continue
      const replaced = nodes.filter(({ machine }) => rollout.steps[machine.id] === 'replace')
      if (replaced.filter(node => !node.serves(fn.id)).length > 1) {
        this.#world.fail(`two nodes replace ${fn.id} at once`)
      }
    }
  }

  #workersOf(fnId: string) {
    return this.#cluster.nodes
      .flatMap(({ workers }) => [...workers.running])
      .filter(({ spec }) => spec.fnId === fnId)
  }

  #checkOverlap(fnId: string): void {
    const workers = this.#workersOf(fnId)
    const names = new Set(workers.map(({ name }) => name))
    if (names.size < workers.length) this.#world.fail(`a worker of ${fnId} runs twice`)
    if (!this.#features.hasVolume) return
    const instances = this.#cluster.nodes.flatMap(node => [...node.instances.values()])
    const writers = [...workers, ...instances].filter(({ spec }) => spec.fnId === fnId)
    const versions = new Set(writers.map(({ spec }) => spec.key))
    if (versions.size > 1) this.#world.fail(`two versions of ${fnId} share its volume`)
  }

  /** Undefined once every node has just what the rows ask for. */
  #unsettled(): string | undefined {
    const { nodes, specs } = this.#cluster
    if (this.#routes().some(isRunning)) return 'a rollout does not end'
    const keys = this.#routes().map(route => specs.of(route).key)
    for (const route of this.#routes()) {
      const current = this.#workersOf(route.fn.id).filter(({ spec }) => keys.includes(spec.key))
      if (current.length < namesOf(route).length) return 'the served version lacks a worker'
    }
    for (const { pool, instances, defined, machine } of nodes) {
      const all = [...instances.values()]
      if (all.some(({ spec }) => !keys.includes(spec.key))) return 'an unused version still runs'
      if (this.#features.hasVolume && machine.id !== home) continue
      for (const key of keys) {
        const { ready, keptMb } = pool.holdingOf(key)
        if (ready < this.#instancesMin) return `node ${machine.id} lacks its min-instances`
        if (keptMb > this.#instancesMin * instanceMb) return `node ${machine.id} keeps too many`
        if (ready > 0 && defined.get(key)?.isStandby) return 'a served version counts as standby'
      }
    }
    return undefined
  }
}

function isRunning({ rollout }: FnRoute): boolean {
  return rollout !== undefined && rollout.failure === undefined
}
