/** All that the reader learns about files. It gets this as an argument, and does no I/O itself. */
import { readdirSync, readFileSync, statSync } from 'node:fs'

export interface Disk {
  /** The working directory, to which messages relate their paths. */
  readonly cwd: string
  kindOf(path: string): 'file' | 'folder' | 'missing' | 'other'
  /** Throws an `Error` whose message is the reason. */
  read(path: string): Uint8Array
  /** Undefined if the folder cannot be read. A link does not count as a folder. */
  list(path: string): { readonly name: string; readonly isFolder: boolean }[] | undefined
}

const fileKibMax = 512

export function localDisk(): Disk {
  return {
    cwd: process.cwd(),
    kindOf(path) {
      try {
        const stat = statSync(path)
        return stat.isFile() ? 'file' : stat.isDirectory() ? 'folder' : 'other'
      } catch (error) {
        return (error as NodeJS.ErrnoException).code === 'ENOENT' ? 'missing' : 'other'
      }
    },
    read(path) {
      const stat = statSync(path, { throwIfNoEntry: false })
      if (stat === undefined) throw new Error('there is no such file')
      if (!stat.isFile()) throw new Error('it is not a regular file')
      if (stat.size > fileKibMax * 1024) throw new Error(`it is larger than ${fileKibMax} KiB`)
      return readFileSync(path)
    },
    list(path) {
      try {
        const entries = readdirSync(path, { withFileTypes: true })
        return entries.map(one => ({ name: one.name, isFolder: one.isDirectory() }))
      } catch {
        return undefined
      }
    },
  }
}
