/**
 * The process itself, under the names that Prometheus' client libraries agree on. prom-client's own
 * collectors are not used: under Bun 1.5 much of what they read is zero, and their event loop
 * monitor wakes an idle process a hundred times a second.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { type Row, registerRows, type SeriesRegistry } from './series.ts'

const cpuRows: readonly Row<NodeJS.CpuUsage>[] = [
  ['process_cpu_user_seconds_total', cpu => cpu.user / 1e6],
  ['process_cpu_system_seconds_total', cpu => cpu.system / 1e6],
  ['process_cpu_seconds_total', cpu => (cpu.user + cpu.system) / 1e6],
]

export function registerProcessMetrics(registry: SeriesRegistry): void {
  const startS = Date.now() / 1000 - process.uptime()
  const filesMax = openFilesMax()
  const rows: readonly Row<NodeJS.Process>[] = [
    ['process_start_time_seconds', () => startS],
    ['process_resident_memory_bytes', own => own.memoryUsage.rss()],
    ['process_open_fds', openFiles],
    ['process_max_fds', () => filesMax],
    ['fnd_heap_used_bytes', own => own.memoryUsage().heapUsed],
  ]
  registerRows(registry, rows, () => process)
  registerRows(registry, cpuRows, () => process.cpuUsage())
}

/** Measures how late a timer fires, which is how long a call arriving now would wait. */
export async function eventLoopLagS(): Promise<number> {
  const startMs = performance.now()
  await new Promise(resolve => setTimeout(resolve, 1))
  return Math.max(0, performance.now() - startMs - 1) / 1000
}

function openFiles(): number {
  // Listing the directory opens it, and that descriptor is counted too.
  return process.platform === 'linux' ? readdirSync('/proc/self/fd').length - 1 : Number.NaN
}

function openFilesMax(): number {
  if (process.platform !== 'linux') return Number.NaN
  const limits = readFileSync('/proc/self/limits', 'utf8')
  const soft = /^Max open files\s+(\d+|unlimited)/m.exec(limits)?.[1]
  return soft === undefined || soft === 'unlimited' ? Number.POSITIVE_INFINITY : Number(soft)
}
