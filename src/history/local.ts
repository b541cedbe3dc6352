/**
 * This node's history: the current minute in memory, and earlier ones in a file. Writes and queries
 * share a lock, so a query finds each minute in exactly one of the two.
 */
import { existsSync } from 'node:fs'
import { FndError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import { Serial } from '../base/serial.ts'
import type { Clock } from '../base/time/clock.ts'
import type { MinuteRows, ReadTask, Task, TaskResult, WriteTask } from './file.ts'
import { covers, floorTo, hourMs, minuteMs, type Query } from './query.ts'
import { encodeRow, inSlices } from './rows.ts'
import { Tally } from './tally.ts'

export interface LocalHistoryDeps {
  readonly path: string
  readonly bytesMax: number
  readonly clock: Pick<Clock, 'nowMs'>
  readonly log: Pick<Logger, 'warn' | 'info'>
  readonly run: (task: Task) => Promise<TaskResult>
  /** False while the disk's free space is needed for more important data. */
  readonly hasRoom: () => boolean
  readonly hasFn: (fnId: string) => boolean
  /** The ids of all functions and their apps. */
  readonly existingIds: () => Iterable<string>
}

interface Minute {
  readonly startMs: number
  /** By function id. */
  readonly tallies: Map<string, Tally>
}

/** Limits of the minutes that wait in memory while the file cannot be written: about 25 MB. */
const unsavedMinutesMax = 60
const unsavedTalliesMax = 20_000
const queriesMax = 64

export class LocalHistory {
  readonly #deps: LocalHistoryDeps
  #current: Minute
  #unsaved: Minute[] = []
  readonly #lock = new Serial()
  #queries = 0
  #isSaving = false
  /** True at first, because functions may have been deleted while this node was down. */
  #hasDeletions = true
  #savedMs = 0
  readonly #failing = new Set<Task['kind']>()
  /** Reads and writes of the file that failed, or found it damaged. */
  failures = 0

  constructor(deps: LocalHistoryDeps) {
    this.#deps = deps
    this.#current = this.#newMinute()
  }

  tallyOf(fnId: string, appId: string): Tally {
    const { tallies } = this.#current
    let tally = tallies.get(fnId)
    if (tally === undefined) {
      tally = new Tally(appId)
      tallies.set(fnId, tally)
    }
    return tally
  }

  onFnDeleted(): void {
    this.#hasDeletions = true
  }

  /** Begins a new minute if it is time, and saves the last one. Calls never read the clock. */
  async tick(): Promise<void> {
    if (floorTo(this.#deps.clock.nowMs(), minuteMs) === this.#current.startMs) return
    this.#endMinute()
    if (this.#isSaving) return
    this.#isSaving = true
    await this.#lock.run(() => this.#save())
    this.#isSaving = false
  }

  /** Saves the minute in progress, before the node stops. */
  async flush(): Promise<void> {
    this.#endMinute()
    if (this.#unsaved.length > 0) await this.#lock.run(() => this.#save())
  }

  /** Resolves with the result's rows. Rejects with `FndError` if it cannot be run now. */
  async query(query: Query): Promise<string> {
    if (this.#queries >= queriesMax)
      throw new FndError('busy', { detail: `${queriesMax} queries of the history are waiting` })
    this.#queries += 1
    try {
      return await this.#lock.run(async () => {
        const isWanted = ({ startMs }: Minute) => startMs >= query.fromMs && startMs < query.toMs
        const wanted = [...this.#unsaved, this.#current].filter(isWanted)
        const minutes = await rowsOf(wanted, (fnId, appId) => covers(query, fnId, appId))
        const { rows, failure } = await this.#run({ kind: 'read', query, minutes })
        if (rows !== undefined) return rows
        throw new FndError('busy', { detail: `cannot read the history: ${failure}` })
      })
    } finally {
      this.#queries -= 1
    }
  }

  #newMinute(): Minute {
    return { startMs: floorTo(this.#deps.clock.nowMs(), minuteMs), tallies: new Map() }
  }

  #endMinute(): void {
    const unsaved = this.#unsaved
    if (this.#current.tallies.size > 0) unsaved.push(this.#current)
    this.#current = this.#newMinute()
    const isTooMuch = () =>
      unsaved.length > unsavedMinutesMax ||
      unsaved.reduce((sum, { tallies }) => sum + tallies.size, 0) > unsavedTalliesMax
    while (unsaved.length > 1 && isTooMuch()) unsaved.shift()
  }

  async #save(): Promise<void> {
    const { path, bytesMax, clock, hasRoom, hasFn, existingIds } = this.#deps
    const saving = [...this.#unsaved]
    const isUpkeepDue = this.#hasDeletions || Math.abs(clock.nowMs() - this.#savedMs) >= hourMs
    if (saving.length === 0 && !(isUpkeepDue && existsSync(path))) return
    if (!hasRoom()) return this.#report('write', 'the disk is nearly full')
    // The last calls of a deleted function still count for its app.
    const minutes = await rowsOf(saving, fnId => {
      this.#hasDeletions ||= !hasFn(fnId)
      return true
    })
    const ids = this.#hasDeletions ? [...existingIds()].join(' ') : undefined
    this.#hasDeletions = false
    const { failure } = await this.#run({ kind: 'write', minutes, bytesMax, existingIds: ids })
    if (failure !== undefined) {
      this.#hasDeletions ||= ids !== undefined
      return
    }
    this.#savedMs = clock.nowMs()
    this.#unsaved = this.#unsaved.filter(minute => !saving.includes(minute))
  }

  async #run(task: ReadTask | WriteTask): Promise<TaskResult> {
    const { path, clock, log, run } = this.#deps
    const result = await run({ ...task, path, nowMs: clock.nowMs() })
    if (result.damage !== undefined) {
      this.failures += 1
      log.warn({ path, reason: result.damage }, 'the history file was damaged, and starts anew')
    }
    this.#report(task.kind, result.failure)
    return result
  }

  #report(kind: Task['kind'], reason: string | undefined): void {
    const { path, log } = this.#deps
    if (reason === undefined) {
      if (this.#failing.delete(kind)) log.info({ path }, `can ${kind} the history file again`)
      return
    }
    this.failures += 1
    if (this.#failing.has(kind)) return
    this.#failing.add(kind)
    log.warn({ path, reason }, `cannot ${kind} the history file; recent minutes stay in memory`)
  }
}

async function rowsOf(
  minutes: readonly Minute[],
  isWanted: (fnId: string, appId: string) => boolean,
): Promise<MinuteRows[]> {
  const all: MinuteRows[] = []
  for (const { startMs, tallies } of minutes) {
    const rows: string[] = []
    await inSlices(tallies, ([fnId, tally]) => {
      if (isWanted(fnId, tally.appId)) rows.push(encodeRow(`${tally.appId}/${fnId}`, tally.figures))
    })
    all.push({ startMs, rows: rows.join('') })
  }
  return all
}
