/** The two ways in which a thread takes a snapshot, and what each does during the app's pause. */

import type { CaptureOptions } from '../deps.ts'
import type { Captured, CaptureRequest } from '../disk/capture.ts'
import type { VolumeThread } from '../disk/thread-client.ts'
import type { KeptWatches } from './kept-watches.ts'

export interface CaptureJob extends Pick<CaptureOptions, 'needsPause' | 'frozen'> {
  readonly thread: VolumeThread
  readonly request: CaptureRequest
  readonly watches: KeptWatches
}

/** Reads the app's own files. `onPaused` gets the reason if the pause had to check all of them. */
export async function captureInPlace(
  job: CaptureJob,
  onPaused: (reason: string | undefined) => void,
): Promise<Captured> {
  const { thread, request, watches, needsPause, frozen } = job
  return withCapture(job, async () => {
    const isWatching = request.isFrequent && request.watchedFilesMin !== undefined
    const kept = isWatching ? watches.take(request.dir) : undefined
    if (kept !== undefined) await thread.call('resumeWatch', kept)
    if (await needsPause(await thread.call('copyAhead')))
      await frozen(async () => onPaused(await thread.call('copyRest')))
    const captured = await thread.call('finishCapture')
    const watch = await thread.call('keepWatch')
    if (watch !== undefined) watches.put(request.dir, watch)
    return captured
  })
}

/** A Btrfs snapshot flushes the whole file system, which is too costly to do every second. */
export async function prefersReadingInPlace(job: CaptureJob): Promise<boolean> {
  if (!job.request.isFrequent) return false
  return withCapture(job, () => job.thread.call('hasFewLargeFiles'))
}

/** Reads a Btrfs snapshot at `copy`, which the caller deletes. Returns the reason if it cannot. */
export async function captureFromSubvolume(
  job: CaptureJob,
  copy: string,
): Promise<Captured | string> {
  const { thread, request, needsPause, frozen } = job
  const { dir } = request
  let obstacle = await thread.call('findObstacle', dir)
  if (obstacle !== undefined) return obstacle
  return withCapture(job, async () => {
    await thread.call('expectCopy')
    // Flush now, or dirty pages would be written during the pause. The second flush covers the
    // pages dirtied during the first, and during the wait for the app's other volumes.
    await thread.call('syncFileSystem', dir)
    await needsPause(true)
    await thread.call('syncFileSystem', dir)
    await frozen(async () => {
      obstacle = await thread.call('snapshotSubvolume', dir, copy)
    })
    // The app may have created a subvolume since the first search.
    obstacle ??= await thread.call('findForeignDirectory', copy)
    if (obstacle !== undefined) return obstacle
    await thread.call('readCopy', copy)
    return thread.call('finishCapture')
  })
}

async function withCapture<T>(
  { thread, request }: CaptureJob,
  steps: () => Promise<T>,
): Promise<T> {
  thread.isPinned = true
  try {
    await thread.call('beginCapture', request)
    return await steps()
  } finally {
    thread.isPinned = false
    await thread.call('endCapture')
  }
}
