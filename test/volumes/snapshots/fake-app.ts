/** The real reconcilers of two nodes on a fake clock, with services that only note their pauses. */
import { jest } from 'bun:test'
import { pino } from 'pino'
import { FndError } from '../../../src/base/errors.ts'
import { systemClock } from '../../../src/base/time/clock.ts'
import { sleep } from '../../../src/base/time/wait.ts'
import type { PeerHandlers } from '../../../src/cluster/link/types.ts'
import {
  changedVolume,
  type StoredSnapshot,
  type Volume,
  type VolumeChange,
} from '../../../src/model/volumes/volume.ts'
import type { CaptureOptions } from '../../../src/volumes/deps.ts'
import type { Home } from '../../../src/volumes/home.ts'
import { VolumeReconciler } from '../../../src/volumes/reconciler.ts'

const clock = { ...systemClock, monotonicMs: () => Date.now(), soon: queueMicrotask }

export async function pass(seconds: number): Promise<void> {
  for (let step = 0; step < 4 * seconds; step++) {
    jest.advanceTimersByTime(250)
    for (let tick = 0; tick < 150; tick++) await undefined
  }
}

interface Behaviour {
  bytes?: number
  copiedBytes?: number
  copyMs?: number
  freezeMs?: number
  readMs?: number
  isUnchanged?: boolean
  fails?: boolean
  /** The time of the last write. Without it, the volume is written all the time. */
  changedMs?: number
  isUnwatched?: boolean
  checkMs?: number
  onCopied?: () => void
}

/** The service `app` is a client of `db`. */
export class FakeApp implements Disposable {
  /** Lines such as `freeze db`, `read db`, `thaw db` and `record db`. */
  readonly events: string[] = []
  readonly disks: Record<string, Behaviour> = {}
  defaults: Behaviour = {}
  limitBytes = 1
  compactionCount = 0
  readonly times: Record<string, (number | string)[]> = {}
  readonly calls: PeerHandlers['calls'][] = [{}, {}]
  readonly nodes: readonly [VolumeReconciler, VolumeReconciler]
  readonly cluster = { version: 12, nodes: [1, 2] }
  readonly #snapshots = new Map<string, StoredSnapshot[]>()
  readonly #listeners: (() => void)[] = []
  #volumes: Volume[]

  private constructor(homes: Record<string, number>) {
    const state = { revision: 1, epoch: 1, savedEpochs: [], phase: 'open', lease: 'off' } as const
    this.#volumes = Object.entries(homes).map(([id, home]) => ({
      id,
      name: `shop/${id}`,
      home,
      ...state,
    }))
    this.nodes = [this.#openNode(1), this.#openNode(2)]
  }

  /** The first periodic snapshots are due 9 s later. */
  static async start(homes: Record<string, number>): Promise<FakeApp> {
    const app = new FakeApp(homes)
    await pass(1)
    for (const id of Object.keys(homes)) {
      const freeze = async () => {
        const { freezeMs } = app.disks[id] ?? {}
        if (freezeMs) await sleep(clock, freezeMs)
        app.events.push(`freeze ${id}`)
        return { [Symbol.asyncDispose]: async () => void app.events.push(`thaw ${id}`) }
      }
      const { promise: released, resolve } = Promise.withResolvers<void>()
      app.homeOf(id).gate.add(id, { released, freeze, stop: async () => resolve() }, 0)
    }
    return app
  }

  homeOf(id: string): Home {
    return this.nodes.flatMap(node => node.homes.get(`shop/${id}`) ?? [])[0] as Home
  }

  changeCluster(changes: Partial<FakeApp['cluster']>): void {
    Object.assign(this.cluster, changes)
    for (const listener of this.#listeners) listener()
  }

  /** Lets time pass until the work is done. */
  async during<T>(work: Promise<T>): Promise<T> {
    while (Bun.peek.status(work) === 'pending') await pass(0.25)
    return work
  }

  /** The volumes of one kind of event, in order. */
  seen(verb: string): string[] {
    return this.events.filter(one => one.startsWith(verb)).map(one => one.slice(verb.length + 1))
  }

  [Symbol.dispose](): void {
    for (const node of this.nodes) node[Symbol.dispose]()
  }

  #openNode(nodeId: number): VolumeReconciler {
    const state = {
      volumes: () => this.#volumes,
      nodes: () => this.cluster.nodes.map(id => ({ id, name: `n${id}`, state: 'active' })),
      clusterVersion: () => this.cluster.version,
      volumeSnapshots: (id: string) => this.#snapshots.get(id) ?? [],
      propose: async ({ id, change }: { id: string; change?: VolumeChange }) => {
        if (change === undefined) return { ok: this.events.push(`delete ${id}`) > 0 }
        if (change.do === 'snapshot')
          this.#snapshots.getOrInsert(id, []).push({ ...change.snapshot, packs: {} })
        this.#volumes = this.#volumes.map(
          one => (one.id === id && changedVolume(one, change)) || one,
        )
        if (change.do === 'snapshot') this.events.push(`record ${id}`)
        for (const listener of this.#listeners) listener()
        return { ok: true }
      },
    }
    const call = async (to: number, method: string, head: unknown, { body }: { body: never }) => {
      const handle = this.calls[to - 1]?.[method]
      if (handle === undefined) throw new FndError('peer-method-unknown')
      return handle({ from: nodeId, method, head } as never, body)
    }
    const onTable = (_: string, run: () => void) => this.#listeners.push(run)
    const cluster = {
      nodeId,
      clock,
      state,
      store: { state, member: { lead: 0 }, onTable },
      handlers: {
        register: ({ calls }: PeerHandlers) => Object.assign(this.calls[nodeId - 1] ?? {}, calls),
      },
      readBarrier: { confirmedMs: Number.MAX_SAFE_INTEGER, linearize: async () => undefined },
      peers: { states: () => [{ id: 3 - nodeId, isConnected: true }], call },
    }
    const nothing = async () => undefined
    const disk = {
      has: () => true,
      changedAgoMs: async ({ id }: Volume) => {
        const { changedMs, checkMs } = this.disks[id] ?? {}
        if (changedMs !== undefined) this.events.push(`check ${id}`)
        if (checkMs) await sleep(clock, checkMs)
        return Date.now() - (changedMs ?? Date.now())
      },
      unchangedForMs: ({ id }: Volume) => {
        const { changedMs, isUnwatched } = this.disks[id] ?? {}
        return changedMs === undefined || isUnwatched ? undefined : Date.now() - changedMs
      },
      capture: this.#capture.bind(this),
      stage: nothing,
      unstage: nothing,
    }
    const users = {
      versionsOf: () => new Map(),
      serversIn: () => new Map(Object.entries({ 'shop/db': [], 'shop/app': ['shop/db'] })),
      settingsOf: () => ({ limitBytes: this.limitBytes, failsOver: false }),
      snapshotTimesOf: (name: string) => this.times[name],
      evict: nothing,
      prepare: nothing,
    }
    return new VolumeReconciler({ cluster, disk, users, log: pino({ level: 'silent' }) } as never)
  }

  async #capture({ id, last }: Volume, options: CaptureOptions): Promise<object> {
    const { needsPause, frozen, compacts } = options
    if (compacts) this.compactionCount += 1
    const {
      bytes = 2 ** 33,
      copiedBytes = 0,
      copyMs = 1,
      readMs = 1,
      isUnchanged,
      fails,
    } = { ...this.defaults, ...this.disks[id] }
    if (copyMs > 0) await sleep(clock, copyMs)
    this.disks[id]?.onCopied?.()
    const { changedMs } = this.disks[id] ?? {}
    const root = changedMs === undefined ? crypto.randomUUID() : String(changedMs)
    if (fails) throw new FndError('disk-full')
    if (await needsPause(!isUnchanged && root !== last?.root))
      await frozen(async () => {
        if (readMs > 0) await sleep(clock, readMs)
        this.events.push(`read ${id}`)
      })
    return { root, packs: {}, sizes: { data: bytes }, copiedBytes }
  }
}
