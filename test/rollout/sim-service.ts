/** One node's workers and volumes: the real supervisor and gate, with simulated processes. */
import { FndError } from '../../src/base/errors.ts'
import type { Exit, FnSpec } from '../../src/exec/driver.ts'
import type { VolumeSpec } from '../../src/exec/files/volume.ts'
import type { Specs } from '../../src/exec/specs/specs.ts'
import { workersRouteOf } from '../../src/model/deploys/rollout.ts'
import { givenCountsOf, workerNamesOf } from '../../src/model/services/process-types.ts'
import { hasVolume, volumeNameOf } from '../../src/model/volumes/volume-settings.ts'
import { Supervisor } from '../../src/processes/supervisor.ts'
import type { Formation, ProcessesDeps } from '../../src/processes/types.ts'
import type { WorkerReport } from '../../src/rollout/workers.ts'
import type { RouteTable } from '../../src/store/state/routing/routes.ts'
import type { FnRoute } from '../../src/store/state/state.ts'
import { closeReasons, VolumeGate } from '../../src/volumes/gate.ts'
import { partOf } from '../sim/control/partial.ts'
import type { World } from '../sim/world.ts'

interface Host {
  readonly machine: { readonly id: number }
  readonly routes: RouteTable
  readonly volumes: SimVolumes
  readonly instances: ReadonlyMap<number, { readonly spec: FnSpec }>
  after(delayMs: number, run: () => void): void
  routeOf(fnId: string): FnRoute
  servingSpecOf(route: FnRoute): FnSpec
}

/** The home of every volume. Moves are simulated in test/sim. */
export const home = 1

export function breaksWorkers({ image, env, secrets }: FnSpec): boolean {
  return JSON.stringify([image, env, secrets]).includes('crashing')
}

export class SimVolumes {
  readonly #node: Host
  readonly #gates = new Map<string, VolumeGate>()
  readonly #closing = new Set<VolumeGate>()

  constructor(node: Host) {
    this.#node = node
  }

  homeOf(route: FnRoute): number | undefined {
    return hasVolume(route) ? home : undefined
  }

  admits({ volume }: FnSpec): boolean {
    return volume === undefined || this.refusalOf(volume) === undefined
  }

  refusalOf({ name, user, version }: VolumeSpec): FndError | undefined {
    return this.#gates.get(name)?.versionOf(user) === version
      ? undefined
      : new FndError('volume-busy')
  }

  gateOf(route: FnRoute): VolumeGate | undefined {
    return this.#gates.get(volumeNameOf(route))
  }

  whyClosed(route: FnRoute): string | undefined {
    return this.gateOf(route)?.whyClosedTo(route.fn.name)
  }

  /** Hands the volume to the version that this node should serve. */
  async advance(route: FnRoute, onChange: () => void): Promise<void> {
    const node = this.#node
    if (this.homeOf(route) !== node.machine.id) return
    const gate = this.gateOf(route) ?? new VolumeGate({ onChange, onKill: () => undefined })
    this.#gates.set(volumeNameOf(route), gate)
    const wanted = () => node.servingSpecOf(node.routeOf(route.fn.id)).volume?.version
    if (gate.versionOf(route.fn.name) === wanted() || this.#closing.has(gate)) return
    this.#closing.add(gate)
    await gate.close(route.fn.name, closeReasons.version, async () => {
      while ([...node.instances.values()].some(({ spec }) => spec.fnId === route.fn.id)) {
        await new Promise<void>(resolve => node.after(50, resolve))
      }
    })
    this.#closing.delete(gate)
    gate.open(route.fn.name, wanted())
  }
}

export class SimWorkers {
  readonly supervisor: Supervisor
  readonly running = new Set<{ readonly name: string; readonly spec: FnSpec }>()
  readonly #formations = new Map<string, Formation>()
  readonly #world: World
  readonly #node: Host

  constructor(world: World, node: Host, specs: Specs) {
    this.#world = world
    this.#node = node
    const after = (delayMs: number, run: () => void) => {
      let isCancelled = false
      node.after(delayMs, () => isCancelled || run())
      return () => {
        isCancelled = true
      }
    }
    const deps = partOf<ProcessesDeps>({
      cluster: { clock: { monotonicMs: () => world.nowMs, after }, store: { routes: node.routes } },
      log: { warn: () => undefined },
      isDraining: () => false,
      exec: {
        specs,
        volumes: node.volumes,
        logSourceOf: () => undefined,
        docker: { driver: { survivors: { hasProcess: () => false } } },
        newId: () => '',
        staysRunning: () => false,
        runner: { memory: { reserve: () => ({ [Symbol.dispose]: () => undefined }) } },
        starter: {
          startCommand: async ({ spec, process }) => {
            const start = async () => this.#start(process, spec)
            const route = node.routes.fnById(spec.fnId)
            return (route && node.volumes.gateOf(route)?.pass(route.fn.name, 0)(start)) ?? start()
          },
        },
      },
    })
    this.supervisor = new Supervisor(deps, this.#formations)
  }

  update(route: FnRoute): void {
    const counts = givenCountsOf(route.fn.annotations)
    this.#formations.set(route.fn.id, partOf<Formation>({ route: workersRouteOf(route), counts }))
    this.supervisor.reconcile()
  }

  reportsOf(route: FnRoute): WorkerReport[] | undefined {
    const names = namesOf(route)
    if (names.length === 0) return undefined
    const fnId = route.fn.id
    return names.map(
      name => this.supervisor.workerReportOf({ fnId, name }) ?? { name, state: 'absent' },
    )
  }

  #start(name: string, spec: FnSpec) {
    const worker = { name, spec }
    const child = { hasExited: false }
    const { promise: exited, resolve } = Promise.withResolvers<Exit>()
    const exitWithin = async (delayMsMax: number, code: number) => {
      this.#node.after(this.#world.prng.between(1, delayMsMax), () => {
        child.hasExited = true
        this.running.delete(worker)
        resolve({ code, signal: null, outOfMemory: false })
      })
      await exited
    }
    this.running.add(worker)
    this.#world.note(
      `node ${this.#node.machine.id} starts ${name} of ${spec.fnId} ${spec.key.slice(0, 4)}`,
    )
    if (breaksWorkers(spec)) void exitWithin(4000, 1)
    return {
      pid: 1,
      sandboxed: { child },
      exited,
      released: exited,
      output: () => '',
      stop: () => exitWithin(1000, 0),
      freeze: async () => new AsyncDisposableStack(),
    }
  }
}

export function namesOf({ fn }: FnRoute): string[] {
  return workerNamesOf(givenCountsOf(fn.annotations))
}
