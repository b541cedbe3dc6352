/** Reads a trace of calls per function and minute, and turns it into arrivals. */
import { readFileSync } from 'node:fs'
import type { SimFn } from '../test/lb/cluster.ts'

export interface TracedFunction {
  readonly name: string
  readonly memoryMb: number
  /** Run times at the quantiles in `quantiles`. */
  readonly runMs: readonly number[]
  readonly perMinute: readonly number[]
}

export interface Arrival {
  readonly atMs: number
  readonly fn: SimFn
  readonly runMs: number
  /** Selects the receiving node: 0 to 1. */
  readonly from: number
}

const quantiles = [0, 0.01, 0.25, 0.5, 0.75, 0.99, 1]

export function readTrace(path: string): TracedFunction[] {
  const [head = '', ...lines] = readFileSync(path, 'utf8').trim().split('\n')
  if (!head.startsWith('fn,memory_mb,run_ms_p0,')) {
    throw new Error(`${path} is not a trace: its columns must start with fn, memory_mb, run_ms_p0`)
  }
  return lines.map(line => {
    const [name = '', ...cells] = line.split(',')
    const [memoryMb = 0, ...rest] = cells.map(Number)
    const runMs = rest.slice(0, quantiles.length)
    return { name, memoryMb, runMs, perMinute: rest.slice(quantiles.length) }
  })
}

/**
 * The trace has only counts per minute, so each call gets a uniformly random time in its minute.
 * That is a Poisson process with a known total. The seed is fixed.
 */
export function arrivalsOf(
  trace: readonly TracedFunction[],
  how: {
    readonly concurrency: number
    /** Run times and memory are divided by this. */
    readonly scale: number
    readonly fromMinute: number
    readonly minutes: number
  },
): Arrival[] {
  const { concurrency, scale, fromMinute, minutes } = how
  let seed = 7
  const chance = () => {
    seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0
    return seed / 2 ** 32
  }
  const arrivals: Arrival[] = []
  for (const { name, memoryMb, runMs, perMinute } of trace) {
    const size = { memoryMb: Math.max(1, Math.round(memoryMb / scale)), concurrency }
    const fn: SimFn = { id: name, ...size, startMs: 100, idleTimeoutMs: 30_000 }
    for (let minute = 0; minute < minutes; minute += 1) {
      for (let left = perMinute[fromMinute + minute] ?? 0; left > 0; left -= 1) {
        const atMs = 1 + 60_000 * (minute + chance())
        arrivals.push({ atMs, fn, runMs: interpolate(runMs, chance()) / scale, from: chance() })
      }
    }
  }
  return arrivals.sort((a, b) => a.atMs - b.atMs)
}

/** Interpolates the run time at the quantile `part`. */
function interpolate(runMs: readonly number[], part: number): number {
  const above = Math.max(
    1,
    quantiles.findIndex(each => each >= part),
  )
  const [low = 0, high = 1] = [quantiles[above - 1], quantiles[above]]
  const [from = 0, to = 0] = [runMs[above - 1], runMs[above]]
  return from + ((to - from) * (part - low)) / (high - low)
}
