/** Runs strace, and parses the system calls in its output. */
import { spawnSync } from 'node:child_process'
import { cpSync, readFileSync, rmSync } from 'node:fs'
import { rounds, seed } from '../../seed.ts'

export function strace(...args: string[]) {
  return spawnSync('strace', ['-f', '-qq', ...args], { encoding: 'utf8', timeout: 60_000 })
}

/** The system calls that flush, or change a directory or a size. Some architectures lack some. */
const steps = 'fsync fdatasync ftruncate ?rename ?renameat ?renameat2 ?unlink unlinkat'.split(' ')
const writes = ['write', 'pwrite64']

/**
 * Runs a command on fresh copies of `template`, and yields each copy after the command was killed:
 * at every flush, rename and removal, and at the 1st, 2nd, 4th, … write. The last runs to its end.
 * strace counts each system call by itself, so one run can only aim at one of them.
 *
 * With a `stride`, only every so many steps are tried, from an offset that the seed chooses.
 * `npm run soak -- --only crashes` tries all.
 */
export function* killedAtEachStep(
  template: string,
  commandFor: (dir: string) => readonly string[],
  stride = 1,
): Generator<string> {
  const [dir, trace] = [`${template}.copy`, `${template}.trace`]
  const run = (...options: string[]): boolean => {
    rmSync(dir, { recursive: true, force: true })
    cpSync(template, dir, { recursive: true })
    const { status, signal, stderr } = strace('-o', trace, ...options, ...commandFor(dir))
    if (status !== 0 && signal !== 'SIGKILL') throw new Error(`the command failed: ${stderr}`)
    return status !== 0
  }
  run('-e', `trace=${[...steps, ...writes]}`)
  for (const call of new Set(callsIn(readFileSync(trace, 'utf8')).map(({ name }) => name))) {
    for (let nth = 1, step = seed; ; nth += writes.includes(call) ? nth : 1) {
      if (rounds === 1 && ++step % stride !== 0) continue
      if (!run('-e', `trace=${call}`, '-e', `inject=${call}:signal=KILL:when=${nth}`)) break
      yield dir
    }
  }
  yield dir
}

export interface Call {
  readonly name: string
  /** Includes the paths of descriptors, as `strace -y` prints them. */
  readonly args: string
  readonly result: string
  /** Positions in the trace. One call precedes another if it finished before the other started. */
  readonly begin: number
  readonly end: number
}

/** Returns the system calls of a trace, in order of completion. */
export function callsIn(trace: string): readonly Call[] {
  const calls: Call[] = []
  const unfinished = new Map<string, { args: string; begin: number }>()
  for (const [end, line] of trace.split('\n').entries()) {
    const begun = /^(\d+) +(\w+)\((.*) <unfinished \.\.\.>$/.exec(line)
    if (begun !== null) {
      const [, pid, name, args = ''] = begun
      unfinished.set(`${pid} ${name}`, { args, begin: end })
      continue
    }
    const resumed = /^(\d+) +<\.\.\. (\w+) resumed>(.*)\) += (.*)$/.exec(line)
    if (resumed !== null) {
      const [, pid, name = '', rest = '', result = ''] = resumed
      const first = unfinished.get(`${pid} ${name}`)
      if (first === undefined) throw new Error(`no matching system call for trace line: ${line}`)
      calls.push({ name, args: first.args + rest, result, begin: first.begin, end })
      continue
    }
    const complete = /^\d+ +(\w+)\((.*)\) += (.*)$/.exec(line)
    if (complete === null) continue
    const [, name = '', args = '', result = ''] = complete
    calls.push({ name, args, result, begin: end, end })
  }
  return calls
}
