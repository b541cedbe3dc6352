/** The tasks that a volume thread runs. A thread takes one snapshot at a time. */

import { assert, FndError } from '../../base/errors.ts'
import { removeTree } from '../../exec/files/remove-tree.ts'
import { writeBatch } from '../copying/write-batch.ts'
import { finishFill } from '../mounting/filling.ts'
import {
  applyProjectFiles,
  findSyncWork,
  inspectMounts,
  recheckConflicts,
  recordRestarts,
  updateMounts,
} from '../sync/apply.ts'
import { mergeUpload } from '../uploads/merge.ts'
import { copyHeldDir } from './adopt.ts'
import {
  findForeignDirectory,
  findObstacle,
  makeSubvolume,
  removeSubvolume,
  snapshotSubvolume,
} from './btrfs.ts'
import { Capture, type CaptureRequest, captureUnwritten, type KeptWatch } from './capture.ts'
import { checkOut, sealCheckout } from './checkout.ts'
import { findLargest, hasMatches, removeMatches } from './cleanup.ts'
import { indexExcerpt, readExcerpt, readExcerptPart } from './excerpt.ts'
import { type MergeOptions, mergeInto } from './merge.ts'
import { NoRoomError } from './pack-writer.ts'
import { shiftOwners } from './shift-owners.ts'
import { allocate, replaceDirectory, syncFileSystem } from './system.ts'
import { readUnwrittenPack } from './unwritten-packs.ts'
import { changeOwner, findOwner, measure, measureOnDisk, survey } from './walk.ts'

let capture: Capture | undefined

function current(): Capture {
  assert(capture !== undefined, 'a snapshot has begun')
  return capture
}

const tasks = {
  beginCapture(request: CaptureRequest): void {
    capture = new Capture(request)
  },
  resumeWatch: (kept: KeptWatch) => current().resume(kept),
  hasFewLargeFiles: () => current().hasFewLargeFiles(),
  keepWatch: () => current().keepWatch(),
  copyAhead: () => current().copyAhead(),
  copyRest: () => current().copyRest(),
  expectCopy: () => current().expectCopy(),
  readCopy: (copy: string) => current().readCopy(copy),
  finishCapture: () => current().finish(),
  endCapture(): void {
    capture?.[Symbol.dispose]()
    capture = undefined
  },
  findObstacle,
  findForeignDirectory,
  makeSubvolume,
  snapshotSubvolume,
  removeSubvolume,
  checkOut,
  copyHeldDir,
  sealCheckout,
  syncFileSystem,
  measure,
  measureOnDisk,
  survey,
  changeOwner,
  shiftOwners,
  finishFill,
  findSyncWork,
  recheckConflicts,
  applyProjectFiles,
  inspectMounts,
  updateMounts,
  recordRestarts,
  mergeUpload,
  findOwner,
  findLargest,
  hasMatches,
  mergeInto: (source: string, base: string, names: readonly string[], options: MergeOptions) =>
    mergeInto(source, base, names, { ...options, replaceDirectory }),
  writeBatch,
  removeMatches,
  removeTree,
  allocate,
  captureUnwritten,
  readUnwrittenPack,
  indexExcerpt,
  readExcerpt,
  readExcerptPart,
}

export type VolumeTasks = typeof tasks

export interface VolumeTask {
  readonly name: keyof VolumeTasks
  readonly args: readonly unknown[]
}

/** Errors are sent as plain data, because an error loses its class between threads. */
export interface VolumeTaskResult {
  readonly value?: unknown
  readonly failure?: Pick<FndError, 'code' | 'detail'>
  /** Set if the task threw a `NoRoomError`. */
  readonly wantedBytes?: number
}

export function runVolumeTask({ name, args }: VolumeTask): VolumeTaskResult {
  try {
    return { value: Reflect.apply(tasks[name], undefined, args) }
  } catch (cause) {
    if (cause instanceof NoRoomError) return { wantedBytes: cause.wantedBytes }
    if (cause instanceof FndError) return { failure: { code: cause.code, detail: cause.detail } }
    const isFull = ['ENOSPC', 'EDQUOT', 'SQLITE_FULL'].includes(Object(cause).code)
    return { failure: { code: isFull ? 'disk-full' : 'volume-failed', detail: String(cause) } }
  }
}
