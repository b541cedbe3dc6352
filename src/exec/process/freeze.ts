/** Stops processes for a moment. Signals work without root and without cgroups. */
import { FndError } from '../../base/errors.ts'
import { isStopped, killAll } from './proc.ts'

/** A process stops only after a flush that it has begun. */
const freezeMsMax = 10_000

/** `find` lists the processes, parents first. Rejects with `FndError` if one keeps running. */
export async function freezeProcesses(find: () => readonly number[]): Promise<AsyncDisposable> {
  // Children go on before their parents, so that a shell never sees a stopped job.
  await using thaws = new AsyncDisposableStack()
  const deadlineMs = performance.now() + freezeMsMax
  const findRunning = () => find().filter(pid => !isStopped(pid))
  for (let running = findRunning(); running.length > 0; running = findRunning()) {
    for (const pid of running) {
      thaws.defer(() => killAll([pid], 'SIGCONT'))
      do {
        if (performance.now() > deadlineMs) {
          throw new FndError('volume-failed', { detail: 'a process did not pause for a snapshot' })
        }
        killAll([pid], 'SIGSTOP')
        await Bun.sleep(1)
      } while (!isStopped(pid))
    }
  }
  return thaws.move()
}
