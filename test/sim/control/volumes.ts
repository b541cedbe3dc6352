/**
 * Stands in for the directories of a volume and two services that share it. A directory's content
 * is the number of its last write. Checks that one node and one version of each service write, that
 * all stand still for a snapshot, that a deploy stops no other service, and that a move loses
 * nothing.
 */

import { pino } from 'pino'
import { FndError, ignoreOperational } from '../../../src/base/errors.ts'
import { sleep } from '../../../src/base/time/wait.ts'
import type { ClusterParts } from '../../../src/cluster/parts.ts'
import type { VolumeWriter } from '../../../src/exec/files/volume.ts'
import type { Volume } from '../../../src/model/volumes/volume.ts'
import type { State } from '../../../src/store/state/state.ts'
import { closeReasons } from '../../../src/volumes/gate.ts'
import { VolumeReconciler } from '../../../src/volumes/reconciler.ts'
import type { Cluster } from '../cluster.ts'
import type { Prng } from '../prng.ts'
import type { World } from '../world.ts'

const name = 'services/db'
/** Nothing writes to this volume, but its snapshots and those of the first wait for each other. */
const sibling = 'services/uploads'
const users = ['db', 'web']
const writeEveryMs = 200

export class SimVolumes {
  readonly #world: World
  readonly #prng: Prng
  /** By node, volume and epoch. */
  readonly #dirs = new Map<string, number>()
  /** By user. */
  readonly #versions = new Map(users.map(user => [user, '1']))
  readonly #lastOf = new Map<string, { version: number; atMs: number }>()
  #last = { write: 0, epoch: 0 }

  constructor({ world }: Cluster) {
    this.#world = world
    this.#prng = world.prng.fork()
  }

  get isWritten(): boolean {
    const sinceMs = this.#world.nowMs - 5 * writeEveryMs
    return users.every(user => (this.#lastOf.get(user)?.atMs ?? 0) > sinceMs)
  }

  open(cluster: ClusterParts): VolumeReconciler {
    const { clock, nodeId } = cluster
    const work = (meanMs: number) => sleep(clock, this.#prng.exponential(meanMs))
    const staged = new Map<string, number>()
    const control: VolumeReconciler = new VolumeReconciler({
      cluster,
      auditLimits: { recordsMax: 1000, daysMax: 1 },
      log: pino({ level: 'silent' }),
      disk: {
        has: volume => this.#dirs.has(keyOf(nodeId, volume)),
        changedAgoMs: async () => 0,
        capture: async (volume, { needsPause, frozen }) => {
          const read = () => String(this.#dirs.get(keyOf(nodeId, volume)))
          let root = ''
          await needsPause(true)
          await frozen(async () => {
            root = read()
            await work(30)
            if (read() !== root) this.#world.fail('a service has written during a snapshot')
          })
          await work(300)
          if (this.#prng.chance(0.05)) throw new FndError('disk-full')
          return { root, packs: {}, sizes: {}, copiedBytes: 0 }
        },
        stage: (id, { root }) => work(300).then(() => void staged.set(id, Number(root))),
        install: async volume =>
          void this.#dirs.set(keyOf(nodeId, volume), staged.get(volume.id) ?? 0),
        unstage: id => void staged.delete(id),
      },
      users: {
        versionsOf: () => new Map(this.#versions),
        settingsOf: () => ({ limitBytes: 1, failsOver: true }),
        evict: () => work(100),
        onGateChange: (changed, user = '') =>
          changed === name && this.#startApp(cluster, control, user),
        prepare: async () => undefined,
        fittingNodes: async () => undefined,
      },
    })
    return control
  }

  /** Creates the volume, deploys a new version, or moves the volume, often during a backup. */
  async act({ view, appSnapshots }: VolumeReconciler, state: State): Promise<void> {
    const volume = view.get(name)
    const to = this.#prng.pick(view.candidates())
    const user = this.#prng.pick(users) ?? ''
    if (to === undefined) return
    if (volume !== undefined && view.get(sibling) === undefined)
      await state.propose({ type: 'volume.create', id: 'uploads', name: sibling, home: to })
    if (this.#prng.chance(0.5))
      void appSnapshots.take(view.all(), { reason: 'periodic', isPeriodic: false, waitMs: 60_000 })
    if (volume === undefined)
      await state.propose({ type: 'volume.create', id: 'db', name, home: to })
    else if (this.#prng.chance(0.3))
      this.#versions.set(user, String(Number(this.#versions.get(user)) + 1))
    else await view.change(volume, { do: 'move', to })
  }

  /** Like a worker, it writes until the gate stops it. */
  #startApp({ clock, nodeId }: ClusterParts, control: VolumeReconciler, user: string): void {
    const home = control.homes.get(name)
    if (home?.gate.versionOf(user) === undefined) return
    const version = Number(home.gate.versionOf(user))
    const start = async (): Promise<VolumeWriter> => {
      const released = Promise.withResolvers<void>()
      let isFrozen = false
      // A machine that has been suspended acknowledges nothing until it has looked at its lease.
      const cancel = clock.repeat(
        writeEveryMs,
        () => isFrozen || control.isInDoubt || this.#write(nodeId, home.first, user, version),
      )
      const stop = async (graceMs: number) => {
        const isCurrent = this.#versions.get(user) === String(version)
        if (isCurrent && writer.stopReason === closeReasons.version)
          this.#world.fail(`${user} was stopped for the deploy of another service`)
        if (graceMs > 0) await sleep(clock, this.#prng.between(0, graceMs))
        cancel()
        released.resolve()
      }
      const setFrozen = async (value: boolean) => {
        isFrozen = value
      }
      const freeze = () =>
        setFrozen(true).then(() => ({ [Symbol.asyncDispose]: () => setFrozen(false) }))
      const writer: VolumeWriter = { released: released.promise, stop, freeze }
      return writer
    }
    home.gate.pass(user, 500)(start).catch(ignoreOperational)
  }

  #write(node: number, volume: Volume, user: string, version: number): void {
    const [world, last, { epoch, savedEpochs }] = [this.#world, this.#last, volume]
    if (epoch < last.epoch || version < (this.#lastOf.get(user)?.version ?? 0)) {
      world.fail(`two writers: version ${version} on node ${node} writes after its successor`)
    }
    if (epoch > last.epoch && last.epoch > 0) {
      const isPlanned = savedEpochs.includes(last.epoch)
      world.count(`control: volume ${isPlanned ? 'moved' : 'failed over'}`)
      if (isPlanned && this.#dirs.get(keyOf(node, volume)) !== last.write)
        world.fail(`the move to node ${node} has lost writes`)
    }
    this.#last = { write: last.write + 1, epoch }
    this.#lastOf.set(user, { version, atMs: world.nowMs })
    this.#dirs.set(keyOf(node, volume), this.#last.write)
  }
}

function keyOf(node: number, { id, epoch }: Volume): string {
  return `${node} ${id} ${epoch}`
}
