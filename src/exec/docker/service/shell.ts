/**
 * Gets the stop signal to a server behind a shell, as in `CMD migrate && server`. The daemon
 * signals only the shell, which would die at once and take the container with it. This works from
 * outside, so it needs no option on the container, and also covers one that was adopted.
 */
import { readFileSync } from 'node:fs'
import { constants } from 'node:os'
import { posix } from 'node:path'
import { isSystemError } from '../../../linux/errors.ts'
import { containerPids } from '../resources/usage.ts'

export interface ContainerProcess {
  readonly pid: number
  readonly parentPid: number
  /** The pid as the container sees it. */
  readonly innerPid: number
  /** The name of the executable; for a script, that of its interpreter. */
  readonly program: string
  /** The mask of the signals for which the process has a handler. */
  readonly caught: bigint
}

const inits = /^(?:(?:docker|podman|dumb)-init|catatonit|tini(?:-static)?)$/
const shells = /^(?:a|ba|da|k|z)?sh$/

/** The programs that a shell would keep the signal from. Empty if the daemon's signal will do. */
export function findBehindShell(initPid: number, signal: string): ContainerProcess[] {
  const all = containerPids(initPid)
    .flatMap(pid => readProcess(pid) ?? [])
    .sort((a, b) => a.innerPid - b.innerPid)
  const childrenOf = ({ pid }: ContainerProcess) => all.filter(one => one.parentPid === pid)
  const receiversOf = (one: ContainerProcess): ContainerProcess[] =>
    dropsSignal(one, signal) ? childrenOf(one).flatMap(receiversOf) : [one]
  let main = all.find(({ pid }) => pid === initPid)
  // The later children of an init are orphans that it has inherited.
  while (main !== undefined && inits.test(main.program)) main = childrenOf(main)[0]
  return main !== undefined && dropsSignal(main, signal) ? receiversOf(main) : []
}

export function isShell(pid: number): boolean {
  return shells.test(readProcess(pid)?.program ?? '')
}

export function isRunning({ pid }: ContainerProcess): boolean {
  return readProcess(pid) !== undefined
}

/** `SIGTERM`, `term` and `15` all give 15. */
export function signalNumberOf(signal: string): number {
  const name = `SIG${signal.toUpperCase().replace(/^SIG/, '')}` as NodeJS.Signals
  return constants.signals[name] ?? Number(signal)
}

function dropsSignal({ program, caught }: ContainerProcess, signal: string): boolean {
  const { SIGINT, SIGTERM } = constants.signals
  const number = signalNumberOf(signal)
  if (!shells.test(program) || !Number.isInteger(number)) return false
  // Shells catch SIGINT even without a trap, and a script that traps it traps SIGTERM too.
  const telling = number === SIGINT ? SIGTERM : number
  return (caught & (1n << BigInt(telling - 1))) === 0n
}

/** Undefined if the process has exited. */
function readProcess(pid: number): ContainerProcess | undefined {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8')
    const [path = ''] = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')
    const lastOf = (field: string) => new RegExp(`^${field}:.*\\t(\\w+)`, 'm').exec(status)?.[1]
    if (lastOf('State') === 'Z') return undefined
    return {
      pid,
      parentPid: Number(lastOf('PPid')),
      innerPid: Number(lastOf('NSpid')),
      program: posix.basename(path),
      caught: BigInt(`0x${lastOf('SigCgt') ?? 0}`),
    }
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
