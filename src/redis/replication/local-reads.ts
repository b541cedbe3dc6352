/**
 * Answers small reads on the client's node, once it has applied a read index. The leader's time
 * comes with the index, so this node's clock plays no part in expiry.
 */
import type { Member } from '../../raft/driver.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import type { RedisDb } from '../../store/redis/db.ts'
import type { ExecutionLimits, OnFault, Protocol, Request } from '../types.ts'
import type { Call } from './calls.ts'
import { encodeOperation } from './messages.ts'
import { AppliedRanges } from './rows/applied-ranges.ts'
import { AppliedRows, readKindOf } from './rows/applied-rows.ts'
import { type Apps, spaceKey } from './rows/spaces.ts'

export interface LocalReadsDeps {
  readonly member: Pick<
    Member,
    'read' | 'readStamp' | 'isCurrent' | 'lead' | 'isDiskFull' | 'isPaused' | 'notifiedIndex'
  >
  readonly db: RedisDb
  readonly apps: () => Apps
  readonly limits: ExecutionLimits
  /** Runs the task in the app's share of the event loop. */
  readonly runTask: (appId: string, task: () => void) => void
  /** Whether this node has room for more of the app's replies. */
  readonly hasRoom: (appId: string) => boolean
  /** Whether this node knows that its rows are damaged, or differ from those of the others. */
  readonly isDamaged: () => boolean
  readonly onFault: OnFault
}

/** `leaderMs` is undefined if the read was not confirmed. */
export type OnConfirmed = (call: Call, leaderMs: number | undefined) => void

export class LocalReads {
  readonly #deps: LocalReadsDeps
  /** The apps that were read since the last `takeCounts`. */
  readonly #byApp = new Map<string, AppliedRows>()
  readonly #ranges: AppliedRanges
  #unconfirmed = 0
  #isBehind = false

  constructor(deps: LocalReadsDeps) {
    this.#deps = deps
    this.#ranges = new AppliedRanges(deps.db)
  }

  get hasCounts(): boolean {
    return this.#byApp.size > 0
  }

  /** Whether this node is likely to answer the call. Finding out later costs a round trip. */
  accepts({ requests, session: { appId } }: Call): boolean {
    const { member, isDamaged } = this.#deps
    const kind = readKindOf(requests)
    if (kind === undefined || this.#isBehind) return false
    if (member.lead === 0 || member.isDiskFull || member.isPaused || isDamaged()) return false
    return kind === 'lookup' || this.#rowsOf(appId)?.canRun(requests) === true
  }

  /** Accepts no calls until this node has caught up with the reads that wait. */
  suspend(): void {
    this.#isBehind = this.#unconfirmed > 0
  }

  confirm(call: Call, done: OnConfirmed): void {
    const { member, runTask } = this.#deps
    this.#unconfirmed += 1
    // A leader without an executor has no time to give, and any key with a deadline may be due.
    member.read((isConfirmed, leaderMs = Number.POSITIVE_INFINITY) => {
      if (--this.#unconfirmed === 0) this.#isBehind = false
      runTask(call.session.appId, () => done(call, isConfirmed ? leaderMs : undefined))
    })
  }

  /** Returns the replies to the first requests of a confirmed call. The rest is for the leader. */
  run(appId: string, requests: readonly Request[], protocol: Protocol, leaderMs: number): Bytes[] {
    try {
      return this.#rowsOf(appId)?.run(requests, protocol, leaderMs) ?? []
    } catch (cause) {
      this.#deps.onFault(cause, 'Redis command', appId)
      return []
    }
  }

  /** Like `run`, on a node that needs no confirmation. Any other node returns no replies. */
  runAtOnce(appId: string, requests: readonly Request[], protocol: Protocol): Bytes[] {
    const { member, isDamaged } = this.#deps
    if (readKindOf(requests) === undefined || !member.isCurrent || isDamaged()) return []
    return this.run(appId, requests, protocol, member.readStamp?.() ?? Number.POSITIVE_INFINITY)
  }

  /** Returns the operations that tell the leader of the hits and misses since the last call. */
  takeCounts(): Bytes {
    if (!this.hasCounts) return ''
    let operations = ''
    for (const { appId, generation, counters } of this.#byApp.values()) {
      const { hits, misses } = counters
      const space = spaceKey(appId, generation)
      operations += encodeOperation({ type: 'counts', appId, space, hits, misses })
    }
    this.#byApp.clear()
    return operations
  }

  #rowsOf(appId: string): AppliedRows | undefined {
    const { member, db, apps, limits, hasRoom } = this.#deps
    // A snapshot or a repair replaces the rows and the list of apps one after the other.
    const isWhole = db.isAttached && db.appliedIndex === member.notifiedIndex && !member.isPaused
    const generation = apps().get(appId)
    if (!isWhole || generation === undefined || !hasRoom(appId)) return undefined
    let rows = this.#byApp.get(appId)
    if (rows?.generation !== generation) {
      rows = new AppliedRows({ db, ranges: this.#ranges, limits }, appId, generation)
      this.#byApp.set(appId, rows)
    }
    return rows
  }
}
