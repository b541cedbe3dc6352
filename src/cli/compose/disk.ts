/** The file access of the Compose reader, which gets it as an argument and does no I/O itself. */
import { lstatSync, readdirSync, readFileSync, statSync } from 'node:fs'

export interface Access {
  readonly mode: number
  readonly uid: number
  readonly gid: number
  readonly isFolder: boolean
  /** Whether the file belongs to the user who runs the command. */
  readonly isOwn: boolean
}

export interface Disk {
  /** The working directory. Paths in messages are relative to it. */
  readonly cwd: string
  kindOf(path: string): 'file' | 'folder' | 'missing' | 'other'
  isLink(path: string): boolean
  /** Undefined if the path cannot be read, and on Windows, which has no modes. */
  accessOf(path: string): Access | undefined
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
    isLink(path) {
      try {
        return lstatSync(path).isSymbolicLink()
      } catch {
        return false
      }
    },
    accessOf(path) {
      if (process.platform === 'win32') return undefined
      try {
        const stat = statSync(path)
        const { mode, uid, gid } = stat
        return { mode, uid, gid, isFolder: stat.isDirectory(), isOwn: uid === process.getuid?.() }
      } catch {
        return undefined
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
