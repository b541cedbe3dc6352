/** Reads, writes and removes cgroups, in ways that are the same in both versions. */

import { accessSync, constants, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { rmdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreCodes } from '../../../base/errors.ts'
import { killAll } from '../proc.ts'

/** After this many passes over a group, its processes count as forking too fast to be moved. */
const passesMax = 100

export function write(dir: string, file: string, value: string | number): void {
  writeFileSync(join(dir, file), String(value))
}

/** For a file that depends on how the kernel was built, such as a limit on swap. */
export function writeIfPresent(dir: string, file: string, value: string | number): void {
  ignoreCodes(['ENOENT', 'EACCES', 'EPERM'], () => write(dir, file, value))
}

/** The sum of the named fields. */
export function readFields(dir: string, file: string, names: readonly string[]): number {
  const text = `\n${readFileSync(join(dir, file), 'utf8')}`
  return names.reduce((sum, name) => {
    const at = text.indexOf(`\n${name} `)
    return at === -1 ? sum : sum + Number.parseInt(text.slice(at + name.length + 2), 10)
  }, 0)
}

/** Also throws if an earlier fnd left the directory and the hierarchy is now read-only. */
export function makeOwnDir(dir: string): void {
  mkdirSync(dir, { recursive: true })
  accessSync(dir, constants.W_OK)
}

/** An error that makes fnd run without a kind of cgroup. */
export function refusal(message: string): Error {
  return Object.assign(new Error(message), { code: 'ENOTSUP' })
}

export function isRefusal(cause: unknown): cause is Error {
  const code = (cause as NodeJS.ErrnoException).code ?? ''
  return ['EACCES', 'EPERM', 'EROFS', 'ENOENT', 'EBUSY', 'EINVAL', 'ENOTSUP'].includes(code)
}

export function procsFile(dir: string): string {
  return join(dir, 'cgroup.procs')
}

/** A process of another pid namespace is listed as 0. */
export function pidsIn(dir: string): number[] {
  return readFileSync(procsFile(dir), 'utf8').split('\n').filter(Boolean).map(Number)
}

/** To kill(2) and to `cgroup.procs`, 0 would mean fnd itself. */
function visiblePidsIn(dir: string): number[] {
  return pidsIn(dir).filter(pid => pid > 0)
}

/**
 * Moves a process, unless it has exited. The kernel waits for an RCU grace period, measured at
 * 10 ms, so this runs on a pool thread.
 */
export async function moveProcess(pid: number, dir: string): Promise<void> {
  try {
    await writeFile(procsFile(dir), String(pid))
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'ESRCH') throw cause
  }
}

/** Moves all processes, including those that are forked meanwhile. */
export async function moveAll(from: string, to: string): Promise<void> {
  const moved = new Set<number>()
  for (let pass = 0; pass < passesMax; pass++) {
    // An exiting process cannot be moved, and stays listed for a moment.
    const pids = visiblePidsIn(from).filter(pid => !moved.has(pid))
    if (pids.length === 0) return
    for (const pid of pids) {
      moved.add(pid)
      await moveProcess(pid, to)
    }
  }
  throw Object.assign(new Error(`cannot empty the cgroup ${from}`), { code: 'EBUSY' })
}

/** Kills the processes in the groups below `dir` whose names have the prefix, and removes these. */
export async function sweep(dir: string, prefix = ''): Promise<void> {
  for (const entry of readdirSync(dir, { withFileTypes: true })) {
    if (!entry.isDirectory() || !entry.name.startsWith(prefix)) continue
    const group = join(dir, entry.name)
    await sweep(group)
    killAll(visiblePidsIn(group))
    await removeDirs([group])
  }
}

/** Retries, because a group stays busy for a moment after its last process exits. */
export async function removeDirs(dirs: readonly string[]): Promise<void> {
  for (const dir of dirs) {
    for (let attempt = 0; ; attempt++) {
      try {
        await rmdir(dir)
        break
      } catch (cause) {
        const { code } = cause as NodeJS.ErrnoException
        if (code === 'ENOENT') break
        if (code !== 'EBUSY' || attempt === 200) throw cause
        await Bun.sleep(Math.min(attempt, 25))
      }
    }
  }
}
