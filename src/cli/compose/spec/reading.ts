/** Collects the input files, notes and refusals while Compose files are read. */
import { decodeText } from '../../../base/text.ts'
import { relativePath } from '../../../bundler/platform.ts'
import type { Disk } from '../disk.ts'

export class Reading {
  readonly disk: Disk
  /** No message may contain the value of a variable. */
  readonly refusals = new Set<string>()
  readonly notes = new Set<string>()
  /** The absolute paths whose change may alter the result. */
  readonly inputs = new Set<string>()
  /** The env files and the files of secrets. */
  readonly secretPaths = new Set<string>()

  constructor(disk: Disk) {
    this.disk = disk
  }

  shown(path: string): string {
    const relative = relativePath(this.disk.cwd, path)
    return relative.startsWith('../../') ? path : relative || '.'
  }

  /** Records a refusal if the file cannot be read. `origin` is the place that names it. */
  readText(path: string, origin?: string, decode = decodeText): string | undefined {
    this.inputs.add(path)
    try {
      return decode(this.disk.read(path))
    } catch (error) {
      const reason = `cannot read ${this.shown(path)}: ${(error as Error).message}`
      this.refusals.add(origin === undefined ? reason : `${origin}: ${reason}`)
      return undefined
    }
  }
}
