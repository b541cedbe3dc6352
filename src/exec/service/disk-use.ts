/** Finds the services that have nearly used up their `--disk`, and words their warning. */
import { statfs } from 'node:fs/promises'
import { shellWord } from '../../base/shell-word.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { FnSpec } from '../driver.ts'
import { findWritten, type WritableDir, type WrittenFile } from './written.ts'

export interface DiskUse {
  /** From 0 to 1. */
  readonly share: number
  /** Set if `share` is that of the number of files, which runs out before the space. */
  readonly files?: number
  readonly limitMb: number
  readonly largest: WrittenFile | undefined
  /** Whether fnd stops the process at the limit. If not, the kernel refuses its writes. */
  readonly stopsAtLimit: boolean
}

interface Measurable {
  findNearlyFullDisk(): Promise<DiskUse | undefined>
}

export const nearlyFullShare = 0.8
const pathLengthMax = 200

/** Asks the kernel, and reads the directories only if their file system is nearly full. */
export async function findNearlyFullLimit(
  dirs: readonly WritableDir[],
  limitMb: number,
  cwd: string | undefined,
): Promise<DiskUse | undefined> {
  const limited = dirs.filter(dir => dir.isLimited)
  if (limited[0] === undefined) return undefined
  const stats = await statfs(limited[0].path).catch(cause => {
    if (!isSystemError(cause)) throw cause
  })
  if (stats === undefined) return undefined
  const files = stats.files - stats.ffree
  const [ofSpace, ofFiles] = [1 - stats.bfree / stats.blocks, files / stats.files]
  const use = ofFiles > ofSpace ? { share: ofFiles, files } : { share: ofSpace }
  if (use.share < nearlyFullShare) return undefined
  const { largest } = await findWritten(limited, cwd)
  return { ...use, limitMb, largest, stopsAtLimit: false }
}

type Running = readonly (readonly [Measurable, Pick<FnSpec, 'appName' | 'fnName'>])[]

/**
 * Caches disk use for each process, because measuring is slow. A warning still ends with its
 * process, whose files are then gone.
 */
export class DiskWatch {
  readonly #running: () => Running
  readonly #uses = new WeakMap<Measurable, DiskUse | undefined>()

  constructor(running: () => Running) {
    this.#running = running
  }

  async measure(): Promise<void> {
    for (const [process] of this.#running())
      this.#uses.set(process, await process.findNearlyFullDisk())
  }

  warnings(): Warning[] {
    return warningsOf(this.#running(), this.#uses)
  }
}

/** One warning for each service, about its fullest process. */
function warningsOf(running: Running, uses: WeakMap<Measurable, DiskUse | undefined>): Warning[] {
  const fullest = new Map<string, DiskUse>()
  for (const [process, { appName, fnName }] of running) {
    const [name, use] = [`${appName}/${fnName}`, uses.get(process)]
    if (use !== undefined && use.share > (fullest.get(name)?.share ?? 0)) fullest.set(name, use)
  }
  return Array.from(fullest, ([name, use]) => ({
    code: 'service-disk-full',
    subject: name,
    message: describe(name, use),
    hint:
      'write logs to stdout, delete temporary files, and keep data in a volume; or raise the ' +
      `limit, which restarts it and discards these files: fnd fns update ${shellWord(name)} ` +
      `--disk ${2 * use.limitMb}`,
    // The problem concerns one app, so it does not change the cluster's health.
    expected: true,
  }))
}

function describe(name: string, { share, files, limitMb, largest, stopsAtLimit }: DiskUse): string {
  const percent = Math.min(100, Math.floor(100 * share))
  const limit = `its --disk of ${limitMb} MiB`
  const used =
    files === undefined
      ? `has used ${percent}% of ${limit}`
      : `has ${files} files, ${percent}% of the number that ${limit} allows`
  const effect = stopsAtLimit ? 'at the limit it is stopped' : 'at the limit its writes fail'
  const file = largest && `${largest.path.slice(-pathLengthMax)} (${sizeText(largest.bytes)})`
  return `${name} ${used}, and ${effect}${file ? `; the largest file is ${file}` : ''}`
}

function sizeText(bytes: number): string {
  if (bytes < 2 ** 20) return `${Math.ceil(bytes / 1024)} KiB`
  return `${Math.round(bytes / 2 ** 20)} MiB`
}
