/** The two ways in which a thread takes a snapshot, and what each does during the app's pause. */

import type { CaptureOptions } from '../deps.ts'
import type { Captured, CaptureRequest } from '../disk/capture.ts'
import type { VolumeThread } from '../disk/thread-client.ts'

export interface CaptureJob extends Pick<CaptureOptions, 'needsPause' | 'frozen'> {
  readonly thread: VolumeThread
  readonly request: CaptureRequest
}

/** Reads the app's own files. `onPaused` gets the reason if the pause had to check all of them. */
export async function captureInPlace(
  { thread, request, needsPause, frozen }: CaptureJob,
  onPaused: (reason: string | undefined) => void,
): Promise<Captured> {
  return withCapture(thread, async () => {
    if (await needsPause(await thread.call('copyAhead', request)))
      await frozen(async () => onPaused(await thread.call('copyRest')))
    return thread.call('finishCapture')
  })
}

/** Reads a Btrfs snapshot at `copy`, which the caller deletes. Returns the reason if it cannot. */
export async function captureFromSubvolume(
  { thread, request, needsPause, frozen }: CaptureJob,
  copy: string,
): Promise<Captured | string> {
  const { dir } = request
  let obstacle = await thread.call('findObstacle', dir)
  if (obstacle !== undefined) return obstacle
  return withCapture(thread, async () => {
    await thread.call('expectCopy', request)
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

async function withCapture<T>(thread: VolumeThread, steps: () => Promise<T>): Promise<T> {
  thread.isPinned = true
  try {
    return await steps()
  } finally {
    thread.isPinned = false
    await thread.call('endCapture')
  }
}
