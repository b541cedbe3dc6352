/** Keeps the volumes of this node within their limits, and away from the space of the log. */

import { truncate } from 'node:fs/promises'
import { dirname } from 'node:path'
import { FndError, ignoreOperational } from '../../base/errors.ts'
import { contain } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { Lanes, SingleFlight } from '../../base/serial.ts'
import { shellWord } from '../../base/shell-word.ts'
import { systemClock } from '../../base/time/clock.ts'
import { PacedTimer } from '../../base/time/paced-timer.ts'
import { pollUntil } from '../../base/time/wait.ts'
import type { Warning } from '../../model/warnings/health.ts'
import {
  ballastBytesOf,
  ballastPathOf,
  spaceForVolumes,
  type VolumeSpace,
} from '../../store/disk/volume-space.ts'
import type { VolumeUsers } from '../deps.ts'
import type { Directories } from '../directories.ts'
import { closeReasons, type VolumeGate } from '../gate.ts'
import type { Home } from '../home.ts'
import { sizeText, totalBytes } from '../messages/texts.ts'
import {
  type BallastFacts,
  ballastBytesMax,
  mustRelease,
  wantedBallastBytes,
  whyExhausted,
} from './ballast.ts'
import { isOutgrowingSnapshots } from './pressure.ts'
import type { Reclaimer } from './reclaimer.ts'

export interface VolumeUsage {
  sizes: Readonly<Record<string, number>> | undefined
  /** Set while the volume is full, when only commands may use it. */
  whyFull: string | undefined
  /** The volume's size when there was last room for it. */
  allowedBytes: number
  /** The next measurement is at this time, or as soon as the disk has less free space than this. */
  dueMs: number
  dueFreeBytes: number
  isMeasuring: boolean
  limitBytes: number
}

const pace = { busyMs: 100, restMs: 1000 }
/** With less spare space, writes that cause no event could fill the disk between slow checks. */
const restBytesMin = 2 ** 30
/** Delays the measurement of a volume without events, which only a memory map can make grow. */
const unchangedDelayMs = 60_000
/** Such a volume is not walked again if the check for its next snapshot has done so recently. */
const surveyAgeMsMax = 65_000
const measureMsMin = 1000
/** Measuring takes at most about 1 % of a core for each volume. */
const restFactor = 100
/** Subtracted from a walk's duration, because a thread's first walks run uncompiled code. */
const warmUpMs = 50
/** Growth that is tolerated, because deleting rows from a database first makes its journal grow. */
const slackBytes = 16 * 2 ** 20
/** The wait after a failed allocation. Some file systems cannot allocate space without writing. */
const allocateRetryMs = 60_000
const namedFilesMax = 5
const exitWait = { pollMs: 10, timeoutMs: 10_000 }

export class SpaceGuard implements Disposable {
  /** The gates of trial starts, whose copies are not measured. */
  readonly trials = new Set<VolumeGate>()
  readonly #homes: ReadonlyMap<string, Home>
  readonly #dirs: Directories
  readonly #users: VolumeUsers
  readonly #reclaimer: Reclaimer
  readonly #log: Logger
  readonly #usages = new Map<Home, VolumeUsage>()
  readonly #lanes = new Lanes(2)
  readonly #timer: PacedTimer
  readonly #dataDir: string
  readonly #resizing = new SingleFlight(() => this.#resizeBallast())
  #allocateDueMs = 0
  #isAllocating = false

  constructor(
    homes: ReadonlyMap<string, Home>,
    dirs: Directories,
    users: VolumeUsers,
    reclaimer: Reclaimer,
    log: Logger,
  ) {
    this.#reclaimer = reclaimer
    this.#log = log
    this.#homes = homes
    this.#dirs = dirs
    this.#users = users
    this.#dataDir = dirname(dirs.root)
    this.#timer = new PacedTimer(systemClock, 'measuring volumes', pace, () => this.#check())
    dirs.surveys.onChange = () => this.wake()
    this.wake()
  }

  /** Call it when a volume or its limit has changed. */
  wake(): void {
    this.#timer.wake()
  }

  usageOf(home: Home): VolumeUsage {
    const usage = this.#usages.get(home) ?? {
      sizes: undefined,
      whyFull: undefined,
      allowedBytes: Infinity,
      dueMs: 0,
      dueFreeBytes: 0,
      isMeasuring: false,
      limitBytes: 0,
    }
    this.#usages.set(home, usage)
    return usage
  }

  /** Why no volume of this node may be written. */
  whyExhausted(): string | undefined {
    return whyExhausted(this.#space())
  }

  /** Resizes the ballast, and must resolve before any writer starts. Rejects with `FndError`. */
  async protectLog(): Promise<void> {
    await this.#resizing.runFresh()
    this.wake()
    const detail = this.whyExhausted()
    if (detail !== undefined) throw new FndError('volume-full', { detail })
  }

  /** Like `protectLog`, but the error says how to make room without running a command. */
  async protectLogFromCommand(home: Home): Promise<void> {
    await this.#resizing.runFresh()
    this.wake()
    const reason = this.whyExhausted()
    if (reason === undefined) return
    const largest = await this.#dirs
      .run('findLargest', this.#filesOf(home), namedFilesMax)
      .catch(ignoreOperational)
    const files = largest?.map(({ path, bytes }) => `${path} (${sizeText(bytes)})`).join(', ')
    const advice = `${reason}; delete files with: fnd volumes rm ${shellWord(home.first.name)} <path>`
    throw new FndError('volume-full', {
      detail: files ? `${advice}; the largest are ${files}` : advice,
    })
  }

  /** Names the volumes for whose snapshots the disk has no room, or soon will have none. */
  warnings(): Warning[] {
    if (this.#homes.size === 0) return []
    const freeBytes = this.#reclaimer.room().spareBytes - this.#reclaimer.marginBytes()
    let obtainableBytes: number | undefined
    return [...this.#homes].flatMap(([name, home]) => {
      const { sizes, whyFull } = this.usageOf(home)
      if (sizes === undefined || whyFull !== undefined) return []
      const facts = {
        liveBytes: totalBytes(sizes),
        savedBytes: totalBytes(home.volume?.last?.sizes),
      }
      // Most disks pass this cheap check, which avoids reading the rows of all snapshots.
      if (!isOutgrowingSnapshots({ ...facts, obtainableBytes: freeBytes })) return []
      obtainableBytes ??= Math.max(0, this.#reclaimer.obtainableBytes())
      if (!isOutgrowingSnapshots({ ...facts, obtainableBytes })) return []
      return {
        code: 'volume-disk-low',
        message:
          `the volume ${name} holds ${sizeText(facts.liveBytes)}, and its disk has ` +
          `${sizeText(obtainableBytes)} left for snapshots; once no new one fits, it cannot be ` +
          'restored or moved, and its app stops during each backup',
        subject: name,
        hint: `enlarge the disk, or delete files with fnd volumes rm ${shellWord(name)} <path>`,
      }
    })
  }

  async measureNow(home: Home): Promise<void> {
    const usage = this.usageOf(home)
    if (usage.limitBytes > 0) await this.#measure(home, usage)
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]()
  }

  /** Returns whether anything may be writing, or the disk needs frequent checks. */
  #check(): boolean {
    const space = this.#space()
    const { freeBytes, spareBytes } = space
    if (spareBytes < space.reserveBytes + ballastBytesMax) this.#reclaimer.watch()
    const isExhausted = whyExhausted(space) !== undefined
    if (spareBytes < 0 || isExhausted)
      for (const gate of this.trials) gate.kill(closeReasons.diskFull)
    if (mustRelease(space) || (this.#homes.size > 0 && this.#mayAllocate(space)))
      contain({ operation: 'measuring volumes' }, () => this.#resizing.run())
    let isBusy = this.trials.size > 0 || isExhausted || spareBytes < restBytesMin
    for (const home of this.#homes.values()) {
      const usage = this.usageOf(home)
      if (isExhausted && home.gate.hasWriters) {
        home.gate.kill(closeReasons.diskFull)
        usage.dueMs = 0
      }
      this.#measureIfDue(home, freeBytes, isExhausted)
      isBusy ||= home.gate.hasWriters && !this.#isUnchanged(home)
    }
    for (const [home, { isMeasuring }] of this.#usages) {
      if (isMeasuring || this.#homes.get(home.first.name) === home) continue
      this.#dirs.surveys.forget(this.#filesOf(home))
      this.#usages.delete(home)
    }
    return isBusy
  }

  #measureIfDue(home: Home, freeBytes: number, isExhausted: boolean): void {
    const usage = this.usageOf(home)
    const { limitBytes } = this.#users.settingsOf(home.first.name)
    const isInTrouble = isExhausted || usage.whyFull !== undefined
    const delayMs = this.#isUnchanged(home) && !isInTrouble ? unchangedDelayMs : 0
    const mayHaveGrown = freeBytes < usage.dueFreeBytes
    const isDue = performance.now() >= usage.dueMs + delayMs || mayHaveGrown
    const mayDiffer = isInTrouble || home.gate.wasUsed
    if (!(mayDiffer && isDue) && limitBytes === usage.limitBytes) return
    if (usage.isMeasuring || !home.mayWrite) return
    Object.assign(usage, { isMeasuring: true, limitBytes })
    void this.#lanes
      .run(() => this.#measure(home, usage, delayMs > 0 && !mayHaveGrown))
      .finally(() => {
        usage.isMeasuring = false
      })
  }

  #filesOf(home: Home): string {
    return this.#dirs.filesOf(home.first)
  }

  #isUnchanged(home: Home): boolean {
    return this.#dirs.surveys.unchanged(this.#filesOf(home)) !== undefined
  }

  #space(): BallastFacts & VolumeSpace {
    const space = spaceForVolumes(this.#dataDir)
    return { ...space, ballastBytes: ballastBytesOf(this.#dataDir, this.#isAllocating) }
  }

  #mayAllocate(space: BallastFacts): boolean {
    return this.#wantedBytes(space) > space.ballastBytes && performance.now() >= this.#allocateDueMs
  }

  #wantedBytes(space: BallastFacts): number {
    return Math.min(wantedBallastBytes(space), this.#reclaimer.loan.targetBytes())
  }

  async #resizeBallast(): Promise<void> {
    const space = this.#space()
    if (mustRelease(space)) return this.#releaseBallast()
    if (!this.#mayAllocate(space)) return
    const bytes = this.#wantedBytes(space)
    this.#isAllocating = true
    try {
      await this.#dirs.run('allocate', ballastPathOf(this.#dataDir), bytes).catch(ignoreOperational)
    } finally {
      this.#isAllocating = false
    }
    if (ballastBytesOf(this.#dataDir) < bytes)
      this.#allocateDueMs = performance.now() + allocateRetryMs
  }

  /** Kills all writers first, because no measurement finds a file that is open but has no name. */
  async #releaseBallast(): Promise<void> {
    const homes = [...this.#homes.values()]
    const gates = [...homes.map(({ gate }) => gate), ...this.trials]
    this.#log.warn(
      { volumes: [...this.#homes.keys()] },
      'the disk is full; stopping everything that mounts a volume',
    )
    for (const gate of gates) gate.kill(closeReasons.diskFull)
    await pollUntil(systemClock, () => !gates.some(gate => gate.hasWriters), exitWait)
    const space = this.#space()
    if (mustRelease(space)) await truncate(ballastPathOf(this.#dataDir), wantedBallastBytes(space))
    await this.#dirs.commitDeletions().catch(ignoreOperational)
    this.#allocateDueMs = 0
    // Measure now, so that the app that has filled the disk does not start again.
    for (const home of homes) await this.measureNow(home)
  }

  async #measure(home: Home, usage: VolumeUsage, isRoutine = false): Promise<void> {
    const startMs = performance.now()
    const { freeBytes } = this.#space()
    let whyFull: string | undefined
    let walkMs: number | undefined
    try {
      const [{ surveys }, files] = [this.#dirs, this.#filesOf(home)]
      const recent = isRoutine ? surveys.unchanged(files, surveyAgeMsMax) : undefined
      const { sizes, durationMs } = recent ?? (await surveys.take(files))
      usage.sizes = sizes
      walkMs = durationMs
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      if (error.code === 'volume-full') whyFull = error.detail
    }
    // Read the free space after the sizes, so that it reflects any growth that they include.
    const space = this.#space()
    const spareBytes = space.spareBytes - (this.#reclaimer.loan.targetBytes() - space.ballastBytes)
    const bytes = totalBytes(usage.sizes)
    const { limitBytes } = usage
    const hasGrown = bytes > usage.allowedBytes + slackBytes
    if (bytes > limitBytes)
      whyFull = `it holds ${sizeText(bytes)}, and its limit is ${sizeText(limitBytes)}`
    else if (spareBytes < 0 && (hasGrown || usage.whyFull))
      whyFull = "its node's disk is almost full"
    whyFull = whyExhausted(space) ?? whyFull
    const mustStop = whyFull !== undefined && (usage.whyFull === undefined || hasGrown)
    const hasRoom = whyFull === undefined && spareBytes >= 0
    usage.allowedBytes = mustStop || hasRoom ? bytes : Math.min(bytes, usage.allowedBytes)
    const isRelieved = usage.whyFull !== undefined && whyFull === undefined
    usage.whyFull = whyFull
    if (isRelieved) this.#users.onGateChange(home.first.name)
    if (mustStop) home.gate.kill(closeReasons.full)
    const nowMs = performance.now()
    walkMs ??= nowMs - startMs
    usage.dueMs = nowMs + Math.min(30_000, Math.max(measureMsMin, restFactor * (walkMs - warmUpMs)))
    // Measure again when half of the room is used, so that the warning comes before the limit.
    const roomBytes = Math.min(limitBytes - bytes, spareBytes)
    usage.dueFreeBytes = freeBytes - Math.max(2 ** 20, roomBytes / 2)
  }
}
