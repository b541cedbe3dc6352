/**
 * Replicates the files of one kind. A new file is sent to a majority of the voters before it is
 * acknowledged, and to the other nodes afterwards. Each node fetches what it finds missing.
 */

import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { joinOrRun, Serial } from '../../base/serial.ts'
import { backoffMs } from '../../base/time/backoff.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import { sleep } from '../../base/time/wait.ts'
import type { BundleStats } from '../../metrics/sources.ts'
import type { ConfState, NodeId } from '../../raft/core/types.ts'
import type { PeerHandlers, Peers } from '../link/types.ts'
import { isOnMajority, type NodeFiles } from './census.ts'
import { FileFetcher } from './fetch.ts'
import { type FileKind, forEachInSlices, keepIfIntact, operationalError } from './kind.ts'
import { hasFileMethod, putFileMethod } from './methods.ts'
import { ReplicationRound } from './round.ts'
import { type FileServer, serveFiles } from './serve.ts'
import { withProgress } from './stream.ts'
import { TreeTransfer } from './trees.ts'

export interface ReplicationDeps {
  readonly clock: TimerClock
  readonly nodeId: NodeId
  readonly peers: Peers
  readonly conf: () => ConfState
  readonly log: Logger
  readonly timing?: Partial<ReplicationTiming>
}

export interface ReplicationTiming {
  /** A write is refused when no voter makes progress for this long. */
  readonly quorumMs: number
  /** A write is refused after this long, regardless of progress. */
  readonly quorumMsMax: number
  readonly queryTimeoutMs: number
  /** First delay between attempts at one voter; doubles each time. */
  readonly retryMs: number
  /** A transfer is aborted when no byte moves for this long. */
  readonly stallMs: number
}

export type ReplicationStats = Omit<BundleStats, 'callsHeld'>

interface MissingFile {
  readonly sinceMs: number
  /** Why the last fetch failed. */
  error?: FndError
}

const timingDefault: ReplicationTiming = {
  quorumMs: 10_000,
  quorumMsMax: 300_000,
  queryTimeoutMs: 3_000,
  retryMs: 200,
  stallMs: 10_000,
}
/** Beyond this backlog, files are left to the next scan. */
const pushesMax = 100

export class FileReplicator implements AsyncDisposable {
  readonly kind: FileKind
  readonly #deps: ReplicationDeps
  readonly #timing: ReplicationTiming
  readonly #closing = new AbortController()
  readonly #fetcher: FileFetcher
  readonly #server: FileServer
  readonly #trees: TreeTransfer | undefined
  readonly #rounds = new Map<string, Promise<void>>()
  /** Offers in progress, by node and hash. */
  readonly #offers = new Map<string, Promise<FndError | undefined>>()
  /** Files are pushed one after the other, because no write waits for them. */
  readonly #pushes = new Serial()
  #pushCount = 0
  #missing = new Map<string, MissingFile>()
  readonly #sent = { sentTotal: 0, sentBytesTotal: 0, sendFailuresTotal: 0 }

  constructor(kind: FileKind, deps: ReplicationDeps) {
    this.kind = kind
    this.#deps = deps
    this.#timing = { ...timingDefault, ...deps.timing }
    const { stallMs } = this.#timing
    const closing = this.#closing.signal
    const { clock, peers, log } = deps
    this.#trees = kind.trees && new TreeTransfer({ trees: kind.trees, peers, stallMs, closing })
    this.#fetcher = new FileFetcher({
      clock,
      kind,
      peers,
      trees: this.#trees,
      log,
      stallMs,
      closing,
    })
    this.#server = serveFiles(clock, kind, stallMs, closing)
  }

  /** Must be called while peers still respond, and before the store is closed. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort()
    await Promise.all([this.#fetcher.settled(), this.#server.settled(), this.#trees?.settled()])
  }

  get handlers(): PeerHandlers {
    const { calls, uploads, downloads } = this.#server.handlers
    const forTrees = this.#trees?.handlers
    return {
      calls,
      uploads: { ...uploads, ...forTrees?.uploads },
      downloads: { ...downloads, ...forTrees?.downloads },
    }
  }

  get stats(): ReplicationStats {
    return { ...this.#sent, ...this.#fetcher.stats, missing: this.#missing.size }
  }

  /** Sends a file of this node to a majority of the voters. Rejects with `no-quorum`. */
  replicate(hash: string): Promise<void> {
    return joinOrRun(this.#rounds, hash, () => this.#runRound(hash))
  }

  /** Whether a majority of the voters holds a file now. Transfers nothing. */
  async isOnMajority(hash: string): Promise<boolean> {
    const { nodeId, conf: confOf } = this.#deps
    const holders = new Set((await keepIfIntact(this.kind, hash)) ? [nodeId] : [])
    const conf = confOf()
    const others = [...new Set([...conf.voters, ...conf.votersOutgoing])].filter(
      id => id !== nodeId,
    )
    return new Promise((resolve, reject) => {
      const queries = others.map(async id => {
        const isHeld = await this.isHeldBy(id, hash).catch(cause => {
          if (cause instanceof FndError) return false
          throw cause
        })
        if (!isHeld) return
        holders.add(id)
        if (isOnMajority(conf, holders)) resolve(true)
      })
      Promise.all(queries).then(() => resolve(isOnMajority(conf, holders)), reject)
    })
  }

  /** Rejects with `FndError` if the node does not respond. */
  async isHeldBy(id: NodeId, hash: string): Promise<boolean> {
    const { peers } = this.#deps
    const timeoutMs = this.#timing.queryTimeoutMs
    return (await hasFileMethod(this.kind).call(peers, id, { hash }, timeoutMs)).isHeld
  }

  /** Fetches a file that something waits for, unless it is local. See `FileFetcher.fetch`. */
  async fetch(hash: string): Promise<void> {
    if (this.kind.keep(hash)) return
    try {
      await this.#fetcher.fetch(hash, true)
    } catch (cause) {
      const damage = this.kind.damaged.get(hash)
      if (damage === undefined || !(cause instanceof FndError)) throw cause
      if (cause.code !== this.kind.notFound) throw cause
      const detail = `${this.kind.describe(hash)}: ${damage.reason}`
      throw new FndError(this.kind.lost, { detail, cause })
    }
  }

  /** Fetches a referenced file in the background. The next scan repeats a failed fetch. */
  prefetch(hash: string): void {
    if (this.#closing.signal.aborted || this.#fetcher.isFetching(hash)) return
    this.#fetcher.fetch(hash, false).then(
      () => this.#missing.delete(hash),
      cause => this.#fetchFailed(hash, operationalError(cause, 'store-failed')),
    )
  }

  /** Sends a file to a node in the background. A failure is only counted. */
  push(id: NodeId, hash: string): void {
    if (this.#pushCount >= pushesMax) return
    this.#pushCount += 1
    void this.#pushes.run(async () => {
      if (!this.#closing.signal.aborted) await this.#offer(id, hash, () => undefined)
      this.#pushCount -= 1
    })
  }

  /** Compares the referenced files with those on the disk, and fetches what is missing. */
  async scan(): Promise<NodeFiles> {
    const { clock } = this.#deps
    // References are read first: a file that arrives during the scan is then not reported.
    const referenced: string[] = []
    await forEachInSlices(clock, this.kind.referenced(), hash => referenced.push(hash))
    const stored = await this.kind.stored()
    const nowMs = clock.monotonicMs()
    const before = this.#missing
    const absent = referenced.filter(hash => !stored.has(hash))
    this.#missing = new Map(absent.map(hash => [hash, before.get(hash) ?? { sinceMs: nowMs }]))
    const missing = new Map<string, number>()
    let problem: string | undefined
    await forEachInSlices(clock, [...this.#missing], ([hash, { sinceMs, error }]) => {
      missing.set(`${this.kind.name}/${hash}`, Math.round(nowMs - sinceMs))
      if (error?.code !== this.kind.notFound) problem ??= error?.message
      this.prefetch(hash)
    })
    return { total: referenced.length, missing, problem }
  }

  #fetchFailed(hash: string, error: FndError): void {
    const missing = this.#missing.get(hash)
    if (missing === undefined || this.#closing.signal.aborted) return
    if (missing.error === undefined) {
      const fields = { kind: this.kind.name, hash, reason: error.message }
      this.#deps.log.warn(fields, 'file fetch failed; retrying every few seconds')
    }
    missing.error = error
  }

  async #runRound(hash: string): Promise<void> {
    const conf = this.#deps.conf()
    const round = new ReplicationRound(this.#deps.clock, this.#deps.nodeId, conf, this.#timing)
    for (const id of round.others) void this.#sendToVoter(round, id, hash)
    await round.settled
    const learners = [...conf.learners, ...conf.learnersNext]
    for (const id of learners.filter(one => !round.includes(one))) this.push(id, hash)
  }

  /** Offers a file to one voter until it has it or the round is over. */
  async #sendToVoter(round: ReplicationRound, id: NodeId, hash: string): Promise<void> {
    for (let failures = 1; ; failures++) {
      const refusal = await this.#offer(id, hash, () => round.progress())
      if (refusal === undefined) return round.confirm(id)
      round.recordRefusal(id, refusal.message)
      if (round.isOver || this.#closing.signal.aborted) return
      await sleep(this.#deps.clock, backoffMs(failures, this.#timing.retryMs, 2000))
      if (round.isOver) return
    }
  }

  /** Resolves with the error, or with undefined once the node has the file on disk. */
  #offer(id: NodeId, hash: string, onProgress: () => void): Promise<FndError | undefined> {
    return joinOrRun(this.#offers, `${id} ${hash}`, () => this.#send(id, hash, onProgress))
  }

  async #send(id: NodeId, hash: string, onProgress: () => void): Promise<FndError | undefined> {
    const { kind } = this
    try {
      if (await this.isHeldBy(id, hash)) return undefined
      await kind.verify(hash)
      if (kind.damaged.has(hash)) return new FndError(kind.lost)
      let bytes: number
      if (this.#trees !== undefined && kind.trees?.has(hash)) {
        bytes = await this.#trees.send(id, hash, onProgress)
      } else {
        const content = kind.open(hash)
        if (content === undefined) return new FndError(kind.notFound)
        bytes = content.bytes
        const body = withProgress(content.chunks, onProgress)
        await putFileMethod(kind).send(this.#deps.peers, id, { hash, bytes }, body)
      }
      this.#sent.sentTotal += 1
      this.#sent.sentBytesTotal += bytes
      return undefined
    } catch (cause) {
      this.#sent.sendFailuresTotal += 1
      return operationalError(cause, kind.unreachable)
    }
  }
}
