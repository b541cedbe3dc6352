/**
 * Linux discards a signal for which process 1 of a container has no handler, although the same
 * signal would end any other process at once. Without an init, each stop of such a program would
 * take its whole timeout, and then end with SIGKILL all the same.
 */
import { readIfPresent } from '../resources/usage.ts'
import { isShell, signalNumberOf } from './shell.ts'

/** The signals that end a process by default, of those that images use as stop signals. */
const fatalSignals = ['HUP', 'INT', 'QUIT', 'TERM'].map(signalNumberOf)
/** The numbers of rt_sigtimedwait(2) on x86-64, on arm64, and for 32-bit programs. */
const signalWaits = [128, 137, 177, 421]

/** Returns SIGKILL if it is certain that process 1 would never learn of `signal`. */
export function findEffectiveSignal(pid: number, signal: string): string {
  const number = signalNumberOf(signal)
  if (!fatalSignals.includes(number)) return signal
  const status = readProc(pid, 'status')
  const masks = status.match(/(?<=^Sig(?:Blk|Ign|Cgt):\t)\w+/gm)
  const bit = 1n << BigInt(number - 1)
  if (masks === null || masks.some(mask => BigInt(`0x${mask}`) & bit)) return signal
  return isShell(pid) || !mayAwaitSignals(pid, status) ? 'SIGKILL' : signal
}

/** While a program waits in sigwait(3), as inits do, its masks do not show those signals. */
function mayAwaitSignals(pid: number, status: string): boolean {
  const call = Number.parseInt(readProc(pid, 'syscall'), 10)
  const activityOf = (text: string) =>
    text.match(/^(?:State|Sig[BIC]\w+|\w+_switches):.*/gm)?.join()
  const hasSlept = activityOf(status) === activityOf(readProc(pid, 'status'))
  return !(hasSlept && /^State:\tS/m.test(status) && call >= 0) || signalWaits.includes(call)
}

function readProc(pid: number, file: string): string {
  return readIfPresent(`/proc/${pid}/${file}`) ?? ''
}
