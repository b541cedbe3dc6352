import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, rmSync, statfsSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Fnd } from '../../e2e/fnd.ts'
import type { Variables } from '../../launcher.ts'

export type FileSystem = 'ext4' | 'btrfs'

const mkfsFlags = { ext4: ['-m0', '-Enodiscard,lazy_itable_init=0'], btrfs: ['-K'] }

function run(program: string, ...args: string[]): string {
  return execFileSync(program, args, { encoding: 'utf8' }).trim()
}

/** A file system in a file. A sparse file or a second page cache would distort its timing. */
export class LoopDisk implements Disposable {
  readonly #base = mkdtempSync(join(tmpdir(), 'fnd-disk-'))
  readonly dir = join(this.#base, 'd')

  constructor(type: FileSystem, mib: number, options: readonly string[] = []) {
    const image = join(this.#base, 'image')
    mkdirSync(this.dir)
    run('fallocate', '-l', `${mib}M`, image)
    run(`mkfs.${type}`, '-q', ...mkfsFlags[type], image)
    const device = run('losetup', '--find', '--show', '--direct-io=on', image)
    try {
      run('mount', '-o', ['noatime', 'nodiscard', ...options].join(), device, this.dir)
    } finally {
      // The kernel detaches a mounted device when it is unmounted.
      run('losetup', '--detach', device)
    }
    chmodSync(this.#base, 0o755)
    chmodSync(this.dir, 0o1777)
  }

  /** A node with its data directory here, which has not started yet. */
  newNode(env?: Variables): Fnd {
    const fnd = new Fnd(env)
    mkdirSync(join(this.dir, 'data'))
    symlinkSync(join(this.dir, 'data'), fnd.dataDir)
    return fnd
  }

  /** Their paths below `dir`. */
  subvolumes(): string[] {
    return run('btrfs', 'subvolume', 'list', this.dir).match(/(?<= path ).*/g) ?? []
  }

  freeBytes(): number {
    run('sync', '--file-system', this.dir)
    const { bavail, bsize } = statfsSync(this.dir)
    return bavail * bsize
  }

  [Symbol.dispose](): void {
    run('umount', '--lazy', this.dir)
    rmSync(this.#base, { recursive: true })
  }
}
