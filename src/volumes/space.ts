/** Keeps the volumes of this node within their limits, and away from the space of the log. */

import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { systemClock } from '../base/clock.ts'
import { FndError, ignoreOperational } from '../base/errors.ts'
import { contain, every } from '../base/faults.ts'
import { Lanes } from '../base/serial.ts'
import { sleep } from '../base/wait.ts'
import { freeBytesMin } from '../store/bundles/trees/trees.ts'
import { spaceForVolumes } from '../store/disk/volume-space.ts'
import type { Directories } from './directories.ts'
import type { VolumeGate } from './gate.ts'
import type { Home } from './home.ts'
import type { VolumeUsers } from './ports.ts'
import { sizeText, totalBytes } from './texts.ts'

export interface VolumeUsage {
  sizes: Readonly<Record<string, number>> | undefined
  /** Why only commands may use the volume. */
  whyFull: string | undefined
  /** Its size when there was last room for it. */
  allowedBytes: number
  /** The next measurement is at this time, or as soon as the disk has less free space than this. */
  dueMs: number
  dueFreeBytes: number
  isMeasuring: boolean
  limitBytes: number
}

const checkMs = 100
const measureMsMin = 1000
/** Measuring takes at most about 1 % of a core for each volume. */
const restFactor = 100
const threadStartMs = 50
/** Deleting rows from a database first makes its journal grow. */
const slackBytes = 16 * 2 ** 20
/** A file of this size is deleted when the disk is full, which lets the log write again. */
const spareFileBytes = 96 * 2 ** 20

export class SpaceGuard implements Disposable {
  /** The gates of trial starts, whose copies are not measured. */
  readonly trials = new Set<VolumeGate>()
  readonly #homes: ReadonlyMap<string, Home>
  readonly #dirs: Directories
  readonly #users: VolumeUsers
  readonly #usages = new WeakMap<Home, VolumeUsage>()
  readonly #lanes = new Lanes(2)
  readonly #timer: Disposable
  readonly #spareFile: string
  #hasSpareFile: boolean

  constructor(homes: ReadonlyMap<string, Home>, dirs: Directories, users: VolumeUsers) {
    this.#homes = homes
    this.#dirs = dirs
    this.#users = users
    this.#spareFile = join(dirs.root, 'spare-space')
    this.#hasSpareFile = existsSync(this.#spareFile)
    this.#timer = every(systemClock, 'measuring volumes', checkMs, () => this.#check())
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

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]()
  }

  #check(): void {
    if (this.#homes.size + this.trials.size === 0) return
    const { freeBytes, spareBytes } = spaceForVolumes(this.#dirs.root)
    if (spareBytes < 0) for (const gate of this.trials) gate.kill()
    if (this.#hasSpareFile && freeBytes < freeBytesMin) {
      // No measurement finds a file that is open but has no name.
      for (const { gate } of this.#homes.values()) gate.kill()
      this.#hasSpareFile = false
      contain({ operation: 'measuring volumes' }, () => this.#freeSpareFile())
    } else if (!this.#hasSpareFile && spareBytes > 2 * spareFileBytes) {
      this.#hasSpareFile = true
      this.#dirs.run('allocate', this.#spareFile, spareFileBytes).catch(ignoreOperational)
    }
    for (const [name, home] of this.#homes) {
      const usage = this.usageOf(home)
      const { limitBytes } = this.#users.settingsOf(name)
      const mayDiffer = home.gate.wasUsed || usage.whyFull !== undefined
      const isDue = performance.now() >= usage.dueMs || freeBytes < usage.dueFreeBytes
      if (usage.isMeasuring || !home.mayWrite) continue
      if (!(mayDiffer && isDue) && limitBytes === usage.limitBytes) continue
      Object.assign(usage, { isMeasuring: true, limitBytes })
      void this.#lanes
        .run(() => this.#measure(home, usage))
        .finally(() => {
          usage.isMeasuring = false
        })
    }
  }

  async #freeSpareFile(): Promise<void> {
    // The killed processes would take the space in their last moments.
    await sleep(systemClock, checkMs)
    await rm(this.#spareFile, { force: true })
  }

  async #measure(home: Home, usage: VolumeUsage): Promise<void> {
    const startMs = performance.now()
    const { freeBytes, spareBytes } = spaceForVolumes(this.#dirs.root)
    let whyFull: string | undefined
    try {
      usage.sizes = await this.#dirs.run('measure', join(this.#dirs.dirOf(home.first), 'files'))
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      if (error.code === 'volume-full') whyFull = error.detail
    }
    const bytes = totalBytes(usage.sizes)
    const { limitBytes } = usage
    const hasGrown = bytes > usage.allowedBytes + slackBytes
    if (bytes > limitBytes)
      whyFull = `it holds ${sizeText(bytes)}, and its limit is ${sizeText(limitBytes)}`
    else if (spareBytes < 0 && (hasGrown || usage.whyFull))
      whyFull = "its node's disk is almost full"
    const mustStop = whyFull !== undefined && (usage.whyFull === undefined || hasGrown)
    const hasRoom = whyFull === undefined && spareBytes >= 0
    usage.allowedBytes = mustStop || hasRoom ? bytes : Math.min(bytes, usage.allowedBytes)
    const isRelieved = usage.whyFull !== undefined && whyFull === undefined
    usage.whyFull = whyFull
    if (isRelieved) this.#users.onGateChange(home.first.name)
    if (mustStop) home.gate.kill()
    const nowMs = performance.now()
    usage.dueMs =
      nowMs +
      Math.min(30_000, Math.max(measureMsMin, restFactor * (nowMs - startMs - threadStartMs)))
    usage.dueFreeBytes = freeBytes - Math.max(2 ** 20, Math.min(limitBytes - bytes, spareBytes))
  }
}
