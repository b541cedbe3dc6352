/** Processes of this machine, as /proc shows them. */
import { readdirSync, readFileSync } from 'node:fs'

/** Empty if the process has exited meanwhile, or belongs to another user. */
function procFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8')
  } catch {
    return ''
  }
}

/** A zombie counts as dead. */
export function isAlive(pid: number): boolean {
  const stat = procFile(pid, 'stat')
  if (stat === '' || stat[stat.lastIndexOf(')') + 2] === 'Z') return false
  // An init that has exited becomes a zombie only after the host has reaped its program.
  const isInit = stat.includes('(memfd:init)') || /^\d+ \(\d+\)/.test(stat)
  return !isInit || procFile(pid, 'cmdline') !== ''
}

export function processIds(): number[] {
  return readdirSync('/proc').map(Number).filter(Number.isInteger)
}

export function commandOf(pid: number): string[] {
  return procFile(pid, 'cmdline').split('\0').slice(0, -1)
}

/** How often the main thread has gone to sleep, which it does once after each piece of work. */
export function wakeUpsOf(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(status)?.[1])
}
