/** Stops processes for a moment. Signals work without root and without cgroups. */

import { FndError } from '../../base/errors.ts'
import { systemClock } from '../../base/time/clock.ts'
import { nextTurn } from '../../base/time/wait.ts'
import {
  allPids,
  isStopped,
  killAll,
  type ProcessEntry,
  pidsWithEnv,
  scanProcesses,
  sessionPids,
} from './proc.ts'

/** The longest wait for a pause: a process stops only after a disk flush that it has begun. */
const freezeMsMax = 10_000
/** Most processes stop within microseconds, so a timer would only lengthen the pause. */
const promptStopMs = 1
const pidsPerTurn = 64

/**
 * Returns a function that lists the sessions and descendants of `roots`, and of the processes with
 * `envText` in their environment. The machine's other processes are read only once, in slices.
 */
export async function processFinder(
  roots: readonly number[],
  envText?: string,
): Promise<() => number[]> {
  const leaders = new Set(roots)
  const read = (pids: number[]) => {
    for (const pid of envText === undefined ? [] : pidsWithEnv(envText, pids)) leaders.add(pid)
    return scanProcesses(pids)
  }
  const ownOf = (all: ProcessEntry[]) => new Set([...leaders].flatMap(pid => sessionPids(pid, all)))
  const all: ProcessEntry[] = []
  for (const pids = allPids(); pids.length > 0; await nextTurn(systemClock))
    all.push(...read(pids.splice(0, pidsPerTurn)))
  // A process whose parent has exited during the scan may still be one of ours.
  const seen = new Set([0, ...all.map(({ pid }) => pid)])
  const unsure = all.flatMap(({ pid, parent }) => (seen.has(parent) ? [] : sessionPids(pid, all)))
  const others = seen.difference(ownOf(all)).difference(new Set(unsure))
  return () => [...ownOf(read(allPids().filter(pid => !others.has(pid))))]
}

/** `find` lists the processes. Rejects with `FndError` if one keeps running. */
export async function freezeProcesses(find: () => readonly number[]): Promise<AsyncDisposable> {
  // Children stop after their parents and resume before them, so a shell never sees a stopped job.
  await using thaws = new AsyncDisposableStack()
  const deadlineMs = performance.now() + freezeMsMax
  const findRunning = () => find().filter(pid => !isStopped(pid))
  for (let running = findRunning(); running.length > 0; running = findRunning()) {
    for (const pids of generationsOf(scanProcesses(running))) {
      thaws.defer(() => killAll(pids, 'SIGCONT'))
      await stopAll(pids, deadlineMs)
    }
  }
  return thaws.move()
}

/** Groups processes so that each comes after its parent. */
function* generationsOf(processes: readonly ProcessEntry[]): Generator<number[]> {
  const left = new Map(processes.map(({ pid, parent }) => [pid, parent]))
  while (left.size > 0) {
    const oldest = [...left].flatMap(([pid, parent]) => (left.has(parent) ? [] : pid))
    // A pid that was reused during the scan can make a cycle.
    const pids = oldest.length > 0 ? oldest : [...left.keys()]
    for (const pid of pids) left.delete(pid)
    yield pids
  }
}

async function stopAll(pids: readonly number[], deadlineMs: number): Promise<void> {
  const sleepAfterMs = performance.now() + promptStopMs
  for (let running = pids; running.length > 0; running = running.filter(pid => !isStopped(pid))) {
    if (performance.now() > deadlineMs)
      throw new FndError('volume-failed', { detail: 'a process did not pause for a snapshot' })
    killAll(running, 'SIGSTOP')
    await (performance.now() < sleepAfterMs ? nextTurn(systemClock) : Bun.sleep(1))
  }
}
