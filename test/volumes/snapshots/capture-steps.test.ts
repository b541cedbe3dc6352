/** The steps of a Btrfs snapshot. Making a subvolume needs Btrfs, so the thread is a stand-in. */
import { expect, test } from 'bun:test'
import { captureFromSubvolume } from '../../../src/volumes/snapshots/capture-steps.ts'

/** `results` has the result of each task that returns one. */
function captureWith(results: Record<string, unknown>): Promise<unknown> {
  const job = {
    thread: { call: async (task: string) => results[task] },
    request: { dir: 'volume' },
    needsPause: async () => true,
    frozen: (task: () => Promise<void>) => task(),
  }
  return captureFromSubvolume(job as never, 'copy')
}

const finishCapture = { root: 'of the copy' }

test('a complete Btrfs snapshot is read', async () => {
  expect(await captureWith({ finishCapture })).toBe(finishCapture)
})

test.each([
  ['findObstacle', 'its disk is almost full'],
  ['snapshotSubvolume', 'Btrfs refused a snapshot'],
  ['findForeignDirectory', 'it contains another subvolume or a mount'],
])('a Btrfs snapshot is not used if %s says: %s', async (task, reason) => {
  expect(await captureWith({ finishCapture, [task]: reason })).toBe(reason)
})
