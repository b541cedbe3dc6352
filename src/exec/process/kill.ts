/** Ends a set of processes that no pid namespace holds together. */
import { backoffMs } from '../../base/time/backoff.ts'
import { killAll, scanProcesses } from './proc.ts'

const pollMsMax = 250

/**
 * Kills what `find` lists, and resolves when all of it has exited. That can take any time, because
 * a process that waits for a disk outlives SIGKILL.
 */
export async function killAndWait(find: () => readonly number[]): Promise<void> {
  const killed = new Set<number>()
  for (;;) {
    // A process may have forked between the last search and its signal.
    const found = find().filter(pid => !killed.has(pid))
    if (found.length === 0) break
    killAll(found)
    for (const pid of found) killed.add(pid)
    await Bun.sleep(1)
  }
  // A killed process cannot fork, so the machine's other processes need not be read again.
  let left = scanProcesses([...killed])
  for (let round = 1; left.length > 0; round++) {
    await Bun.sleep(backoffMs(round, 1, pollMsMax))
    left = scanProcesses(left.map(({ pid }) => pid))
  }
}
