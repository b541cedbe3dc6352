/**
 * Scans regularly, so that missing files are fetched again. On the leader it surveys all nodes,
 * and keeps the result for `fnd status`, `fnd nodes` and the metrics.
 */

import { FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { SingleFlight } from '../../base/serial.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { ConfState, CoreStatus, NodeId } from '../../raft/core/types.ts'
import { type Census, type FileId, type Obstacle, shortageOf } from './census.ts'
import { type FileKind, operationalError } from './kind.ts'
import type { Survey } from './survey.ts'
import { countUnderReplicated, fileWarnings, type SurveyResult } from './warnings.ts'

export interface FileMonitorDeps {
  readonly clock: TimerClock
  readonly survey: Survey
  readonly kinds: readonly FileKind[]
  readonly status: () => CoreStatus
  readonly nameOf: (id: NodeId) => string
  readonly log: Logger
}

/** The pauses between scans while something is missing or unknown, and otherwise. */
const busyMs = 1000
const idleMs = 5000
/** With many files the pause grows, so that scans do not take time from calls and copies. */
const pausePerScanMs = 20
const pauseMsMax = 30_000

export class FileMonitor implements AsyncDisposable {
  readonly #deps: FileMonitorDeps
  readonly #timer: Disposable
  #findings: (SurveyResult & { readonly term: number }) | undefined
  readonly #checks = new SingleFlight(() => this.#check())
  #isComplete = false

  constructor(deps: FileMonitorDeps) {
    this.#deps = deps
    this.#timer = every(deps.clock, 'checking copies of files', busyMs, () => this.#tick())
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#timer[Symbol.dispose]()
    await this.#deps.survey.settled()
  }

  /** Scans now, unless a scan is running. */
  check(): Promise<void> {
    return this.#checks.run()
  }

  /** The number of files that a node lacks. Only the leader knows it. */
  missingOn(id: NodeId): number | undefined {
    return this.#current?.census.get(id)?.missing.size
  }

  get underReplicated(): number {
    const findings = this.#current
    return findings === undefined ? 0 : countUnderReplicated(findings)
  }

  warnings(obstacle: Obstacle | undefined): Warning[] {
    const findings = this.#current
    if (findings === undefined) return []
    return fileWarnings({ ...findings, obstacle, nameOf: this.#deps.nameOf })
  }

  /** What cannot run without files that no responding node holds. Rejects with `FndError`. */
  async lost(): Promise<readonly string[]> {
    return (await this.#survey()).lost
  }

  /** A thorough survey of all members, which also updates the findings. Rejects with `FndError`. */
  async census(): Promise<Census> {
    return (await this.#survey()).census
  }

  get #current(): SurveyResult | undefined {
    const { role, term } = this.#deps.status()
    return role === 'leader' && this.#findings?.term === term ? this.#findings : undefined
  }

  #tick(): void {
    const { clock, survey, status } = this.#deps
    const { role, confState } = status()
    const census = this.#current?.census
    const isAllKnown = role !== 'leader' || membersOf(confState).every(id => census?.has(id))
    // The surveys of the leader make the other nodes scan, which postpones their own scans.
    const { endMs, durationMs } = survey.lastScan
    const pauseMsMin = this.#isComplete && isAllKnown ? idleMs : busyMs / 2
    const pauseMs = Math.min(Math.max(pauseMsMin, pausePerScanMs * durationMs), pauseMsMax)
    if (clock.monotonicMs() - endMs >= pauseMs) void this.check()
  }

  async #check(): Promise<void> {
    const { survey, status, log } = this.#deps
    try {
      const isLeader = status().role === 'leader'
      const reports = isLeader ? [...(await this.#survey()).census.values()] : [await survey.scan()]
      this.#isComplete = reports.every(({ missing }) => missing.size === 0)
    } catch (cause) {
      this.#isComplete = false
      const { message } = operationalError(cause, 'store-failed')
      if (!(cause instanceof FndError)) log.error({ reason: message }, 'file scan failed')
    }
  }

  async #survey(): Promise<SurveyResult> {
    const { survey, status, kinds } = this.#deps
    const { term, confState: conf } = status()
    const census = await survey.census(membersOf(conf))
    const shortage = shortageOf(census, conf)
    const lost: string[][] = []
    for (const kind of kinds) {
      const hashes = hashesOf(kind, shortage.unavailable)
      if (hashes.size > 0) lost.push([...(await kind.dependents(hashes))])
    }
    this.#findings = { term, census, conf, shortage, lost: lost.flat() }
    return this.#findings
  }
}

function membersOf({ voters, votersOutgoing, learners }: ConfState): NodeId[] {
  return [...voters, ...votersOutgoing, ...learners]
}

function hashesOf({ name }: FileKind, files: readonly FileId[]): Set<string> {
  const prefix = `${name}/`
  return new Set(files.filter(id => id.startsWith(prefix)).map(id => id.slice(prefix.length)))
}
