/** Reads and writes test/times.txt, the table from which jobs are batched, ordered and split. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from './command.ts'
import type { Time } from './job.ts'

const path = join(root, 'test/times.txt')
const header = `# The CPU time and the duration of each job, in seconds, during a run on two cores.
# The option --record of npm test and .ci/run updates the rows of what they ran.
`

/** A new file needs no row. CI's budget rests on these times, so a slow test gets their average. */
function guessOf(name: string): Time {
  const isSlow = /^(test\/system|shared)\//.test(name)
  return isSlow ? { cpuSeconds: 25, seconds: 90 } : { cpuSeconds: 3, seconds: 6 }
}

function readTimes(): Map<string, Time> {
  const rows = readFileSync(path, 'utf8').matchAll(/^ *([\d.]+) +([\d.]+) +(.+)$/gm)
  return new Map(
    rows.map(([, cpu, seconds, name = '']) => [
      name,
      { cpuSeconds: Number(cpu), seconds: Number(seconds) },
    ]),
  )
}

const times = readTimes()

export function timeOf(name: string): Time {
  return times.get(name) ?? guessOf(name)
}

function isDeletedFile(name: string): boolean {
  const file = /^test\/\S+/.exec(name)?.[0]
  return file !== undefined && !existsSync(join(root, file))
}

export function recordTime(name: string, time: Time): void {
  const column = (seconds: number) => Math.max(seconds, 0.1).toFixed(1).padStart(6)
  const rows = [...readTimes().set(name, time)]
    .filter(([name]) => !isDeletedFile(name))
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, { cpuSeconds, seconds }]) => `${column(cpuSeconds)} ${column(seconds)}  ${name}\n`)
  writeFileSync(path, header + rows.join(''))
}
