/** Works out from the record of a run that did not stop cleanly when and why it ended. Pure. */

/**
 * The record is a text file with an event on each line, whose second word is the time in seconds:
 *
 *   started <time> <pid> <boot id>
 *   fatal <time> <message>                    written by fnd before it exits
 *   exit <time> <code>                        likewise
 *   systemd <time> <result> <exit status>     written by `ExecStopPost` of the unit
 */
export interface Crash {
  /** Undefined if nothing has recorded the end. */
  readonly atMs: number | undefined
  readonly cause: string
  /** Set if the kernel's log may say that it has killed this process for lack of memory. */
  readonly killed?: { readonly pid: number; readonly startedMs: number }
}

export const outOfMemory =
  'the kernel killed it because the machine or its cgroup ran out of memory'

const causeOfResult: Readonly<Record<string, string>> = {
  watchdog: "systemd's watchdog killed it because it did not respond",
  timeout: 'systemd killed it because it did not stop in time',
  'oom-kill': outOfMemory,
}

export function crashOf(record: string, bootId: string): Crash {
  const lines = record.split('\n').map(line => line.split(' '))
  // A start that fails before it reads the record adds a line of its own, so the first one counts.
  const find = (kind: string) => {
    const [, time, ...words] = lines.find(([first]) => first === kind) ?? []
    return /^\d{1,11}$/.test(time ?? '') ? { atMs: Number(time) * 1000, words } : undefined
  }
  const [started, fatal, exit, systemd] = ['started', 'fatal', 'exit', 'systemd'].map(find)
  const atMs = (fatal ?? exit ?? systemd)?.atMs
  const [pid, formerBootId] = started?.words ?? []
  const [result = '', status = ''] = systemd?.words ?? []
  const ended = (cause: string): Crash => ({ atMs, cause })
  if (fatal !== undefined) return ended(`it exited after a fatal error: ${fatal.words.join(' ')}`)
  if (exit !== undefined) return ended(`it exited with code ${exit.words[0]}`)
  if (Object.hasOwn(causeOfResult, result)) return ended(causeOfResult[result] ?? '')
  if (result === 'exit-code') return ended(`it exited with code ${status}`)
  const isSameBoot = !formerBootId || !bootId || formerBootId === bootId
  if (systemd === undefined && !isSameBoot)
    return ended('its machine lost power or restarted without stopping it')
  const cause = status === '' ? 'it was killed, and the cause is unknown' : `it got SIG${status}`
  if (started === undefined || !isSameBoot || !['', 'KILL'].includes(status)) return ended(cause)
  return { atMs, cause, killed: { pid: Number(pid), startedMs: started.atMs } }
}
