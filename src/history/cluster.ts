/**
 * Answers queries from the histories of all nodes, and serves this node's share to the others.
 *
 * Each call is counted on one node (`recorder.ts`), which keeps the current minute in memory and
 * earlier ones in a file of its own (`local.ts`). Nothing is replicated. A query therefore asks all
 * nodes and merges their figures, and its result names the nodes that did not respond.
 */

import * as is from '../base/shape.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import { inHead, withBytes } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { PeerHandlers, Peers } from '../cluster/link/types.ts'
import { policyOf } from '../model/queue/retry-policy.ts'
import { isStopped } from '../model/services/stopped.ts'
import type { NodeId } from '../raft/core/types.ts'
import type { FnRoute } from '../store/state/state.ts'
import { type Backlog, noBacklog } from './backlogs.ts'
import { errorsOutside, type Figures, merge, mergeInto, noFigures } from './figures.ts'
import type { LocalHistory } from './local.ts'
import { covers, type FunctionsQuery, isQuery, type Query, type SeriesQuery } from './query.ts'
import { type Activity, type Rank, rankOf, worstFirst } from './ranking.ts'
import { decodeRows, inSlices } from './rows.ts'

export interface ClusterHistoryDeps {
  readonly nodeId: NodeId
  readonly peers: Pick<Peers, 'call' | 'states'>
  readonly local: Pick<LocalHistory, 'query'>
  /** Attempts that run on this node, by function. */
  readonly runningAttempts: ReadonlyMap<string, number>
  /** Reads the queue, and records its depth in the current minute. */
  readonly sampleQueue: () => Promise<ReadonlyMap<string, Backlog>>
  readonly routeOf: (fnId: string) => FnRoute | undefined
  /** The numbers of the function's versions that get calls, or are about to. */
  readonly versionsInUse: (route: FnRoute) => readonly number[]
}

interface Sources {
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
}

export interface Series extends Sources {
  /** Every step, oldest first. */
  readonly points: readonly { readonly startMs: number; readonly figures: Figures }[]
  readonly total: Figures
}

export type RankedFn = Activity & Rank & { readonly route: FnRoute }

export interface Ranking extends Sources {
  /** Functions with calls in the range or in the queue, worst first. */
  readonly fns: readonly RankedFn[]
}

interface Share {
  readonly rows: string
  readonly running: readonly (readonly [string, number])[]
}

const historyMethod = new PeerMethod('history', {
  request: inHead(isQuery),
  response: withBytes(is.object({ running: is.array(is.tuple(is.text, is.integer)) })),
})

/** A ranking reads every function in every step: 70 ms for a step with 10,000 of them. */
function timeoutMsOf({ kind, fromMs, toMs, stepMs }: Query): number {
  return 3000 + (kind === 'functions' ? (200 * (toMs - fromMs)) / stepMs : 0)
}

export class ClusterHistory {
  readonly #deps: ClusterHistoryDeps

  constructor(deps: ClusterHistoryDeps) {
    this.#deps = deps
  }

  get handlers(): PeerHandlers['calls'] {
    return historyMethod.serve(async query => {
      const { rows, running } = await this.#ownShare(query)
      return { head: { running }, body: Buffer.from(rows) }
    })
  }

  async series(query: SeriesQuery): Promise<Series> {
    await this.#deps.sampleQueue()
    const { found, nodes, missing } = await this.#gather(query)
    const points = []
    for (let startMs = query.fromMs; startMs < query.toMs; startMs += query.stepMs) {
      points.push({ startMs, figures: found.get(String(startMs)) ?? noFigures })
    }
    let total = noFigures
    await inSlices(points, ({ figures }) => {
      total = merge(total, figures)
    })
    return { points, total, nodes, missing }
  }

  async ranking(query: FunctionsQuery): Promise<Ranking> {
    const backlogs = await this.#deps.sampleQueue()
    const { found, running, nodes, missing } = await this.#gather(query)
    const fns: RankedFn[] = []
    await inSlices(new Set([...found.keys(), ...backlogs.keys()]), fnId => {
      const route = this.#deps.routeOf(fnId)
      if (route === undefined || !covers(query, fnId, route.app.id)) return
      const figures = found.get(fnId) ?? noFigures
      const activity = {
        figures,
        withdrawnErrors: figures.errors && errorsOutside(figures, this.#deps.versionsInUse(route)),
        backlog: backlogs.get(fnId) ?? noBacklog,
        running: running.get(fnId) ?? 0,
        isPaused: policyOf(route.fn.annotations).isPaused === true || isStopped(route.fn),
      }
      fns.push({ ...activity, ...rankOf(activity), route })
    })
    fns.sort((a, b) => worstFirst(a, b) || (a.route.fn.id < b.route.fn.id ? -1 : 1))
    return { fns, nodes, missing }
  }

  async #ownShare(query: Query): Promise<Share> {
    const { local, runningAttempts } = this.#deps
    const rows = await local.query(query)
    return { rows, running: query.kind === 'functions' ? [...runningAttempts] : [] }
  }

  async #gather(query: Query) {
    const { nodeId, peers } = this.#deps
    const timeoutMs = timeoutMsOf(query)
    const shares = new Map<NodeId, Share>()
    // A stalled disk makes this node as missing as any other.
    const own = this.#ownShare(query).then(share => shares.set(nodeId, share))
    const [others] = await Promise.all([
      historyMethod.gather(peers, query, timeoutMs),
      withTimeout(systemClock, own, timeoutMs),
    ])
    for (const { node, value } of others.responses) {
      shares.set(node, { rows: new TextDecoder().decode(value.body), running: value.head.running })
    }
    const found = new Map<string, Figures>()
    const running = new Map<string, number>()
    const nodes: NodeId[] = []
    for (const [node, share] of [...shares].sort(([a], [b]) => a - b)) {
      try {
        await inSlices(decodeRows(share.rows), ([key, figures]) => mergeInto(found, key, figures))
      } catch (cause) {
        if (cause instanceof SyntaxError) continue
        throw cause
      }
      for (const [id, count] of share.running) running.set(id, (running.get(id) ?? 0) + count)
      nodes.push(node)
    }
    const asked = new Set([nodeId, ...shares.keys(), ...others.missing])
    const missing = [...asked].filter(node => !nodes.includes(node)).sort((a, b) => a - b)
    return { found, running, nodes, missing }
  }
}
