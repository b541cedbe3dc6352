/** Bundle stores in separate directories that replicate over an in-memory network. */
import { join } from 'node:path'
import pino from 'pino'
import { systemClock, type TimerClock } from '../../../src/base/time/clock.ts'
import { bundleKind, ReplicatedBundles } from '../../../src/cluster/files/bundles.ts'
import { FileReplicator, type ReplicationTiming } from '../../../src/cluster/files/replicator.ts'
import type { ConfState } from '../../../src/raft/core/types.ts'
import { Bundles } from '../../../src/store/bundles/bundles.ts'
import { type Item, inPieces, nameOf, tarOf } from '../../store/bundle-tars.ts'
import { temporaryDir } from '../../store/sample.ts'
import { MemoryNet } from '../memory-peers.ts'

export const limits = { bytesMax: 8_000_000, filesMax: 100 }

export interface Member {
  readonly id: number
  readonly dir: string
  readonly bundles: Bundles
  readonly spread: ReplicatedBundles
  readonly replicator: FileReplicator
  readonly referenced: Set<string>
}

export function confOf(voters: readonly number[], more: Partial<ConfState> = {}): ConfState {
  const none = { votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false }
  return { ...none, voters, ...more }
}

/** Long, so that no test depends on it by accident. Tests of timeouts pass shorter values. */
const timing: ReplicationTiming = {
  quorumMs: 60_000,
  quorumMsMax: 120_000,
  queryTimeoutMs: 60_000,
  retryMs: 1,
  stallMs: 60_000,
}

export class World implements AsyncDisposable {
  readonly net = new MemoryNet()
  readonly members: Member[] = []
  /** A copy, so that a test can replace its timers. */
  readonly clock: TimerClock = { ...systemClock }
  readonly #dir = temporaryDir()
  conf: ConfState

  constructor(conf: ConfState, count: number, overrides: Partial<ReplicationTiming> = {}) {
    this.conf = conf
    for (let id = 1; id <= count; id += 1) {
      const dir = join(this.#dir.path, String(id))
      const bundles = new Bundles(dir)
      const referenced = new Set<string>()
      const kind = bundleKind(bundles, {
        all: () => referenced,
        functionsOf: hash => (referenced.has(hash) ? ['app/fn'] : []),
      })
      const replicator = new FileReplicator(kind, {
        clock: this.clock,
        nodeId: id,
        peers: this.net.peersOf(id),
        conf: () => this.conf,
        log: pino({ level: 'silent' }),
        timing: { ...timing, ...overrides },
      })
      const spread = new ReplicatedBundles(bundles, replicator)
      this.net.add(id, replicator.handlers)
      this.members.push({ id, dir, bundles, spread, replicator, referenced })
    }
  }

  member(id: number): Member {
    const member = this.members[id - 1]
    if (member === undefined) throw new Error(`there is no member ${id}`)
    return member
  }

  holders(hash: string): number[] {
    return this.members.filter(({ bundles }) => bundles.touch(hash)).map(({ id }) => id)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { replicator } of this.members) await replicator[Symbol.asyncDispose]()
    for (const { bundles } of this.members) await bundles[Symbol.asyncDispose]()
    this.#dir[Symbol.dispose]()
  }
}

export async function sample(text: string, items: Item[] = []) {
  const tar = await tarOf([['text', text], ...items])
  return { tar, hash: nameOf(tar), stream: () => inPieces(tar, 10_000) }
}
