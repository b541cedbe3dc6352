/** Runs strace, and parses the system calls in its output. */
import { spawnSync } from 'node:child_process'

export function strace(...args: string[]) {
  return spawnSync('strace', ['-f', '-qq', ...args], { encoding: 'utf8', timeout: 60_000 })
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
