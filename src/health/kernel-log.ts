/** Searches the kernel's log for a process that it has killed for lack of memory. */
import { closeSync, constants, openSync, readSync } from 'node:fs'
import { uptime } from 'node:os'
import { isSystemError } from '../linux/errors.ts'

const journalMsMax = 10_000
const recordsMax = 20_000

/** False also if the log cannot be read. An earlier process may have had the same pid. */
export async function wasKilledForMemory(pid: number, sinceMs: number): Promise<boolean> {
  const lines = readDevice(sinceMs) ?? (await readJournal(sinceMs))
  return lines.some(line => line.includes(`Killed process ${pid} (`))
}

function readDevice(sinceMs: number): string[] | undefined {
  // Bun rounds the uptime up to a whole second, which would hide a kill right after the start.
  const sinceUs = ((uptime() - 1) * 1000 - (Date.now() - sinceMs)) * 1000
  const lines: string[] = []
  const buffer = Buffer.allocUnsafe(8192)
  using opened = new DisposableStack()
  try {
    const fd = opened.adopt(openSync('/dev/kmsg', constants.O_NONBLOCK), closeSync)
    // Each read returns one record, whose third field is its time since the boot.
    for (let count = 0; count < recordsMax; count++) {
      const line = buffer.toString('utf8', 0, readSync(fd, buffer))
      if (line === '') return undefined
      if (Number(line.split(',')[2]) >= sinceUs) lines.push(line)
    }
    return lines
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return Object(cause).code === 'EAGAIN' ? lines : undefined
  }
}

/** The shipped unit closes the device, but journald has a copy. */
async function readJournal(sinceMs: number): Promise<string[]> {
  const program = Bun.which('journalctl')
  if (program === null) return []
  const options = ['--dmesg', '--quiet', '--output=cat', `--lines=${recordsMax}`]
  const child = Bun.spawn([program, ...options, `--since=@${Math.floor(sinceMs / 1000)}`], {
    stdio: ['ignore', 'pipe', 'ignore'],
    timeout: journalMsMax,
  })
  return (await child.stdout.text()).split('\n')
}
