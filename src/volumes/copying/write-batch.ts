/**
 * Writes a part of an unpacked tar. The calls are synchronous, because an asynchronous one costs
 * more than writing a small file. The server therefore runs this in a thread.
 */

import {
  chmodSync,
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  ftruncateSync,
  futimesSync,
  lchownSync,
  linkSync,
  mkdirSync,
  openSync,
  symlinkSync,
  writeSync,
} from 'node:fs'
import { FndError } from '../../base/errors.ts'

export type Owner = readonly [uid: number, gid: number]

/** Bytes of the batch's data, and where they go in a file. */
export type Piece = [start: number, end: number, position: number]

/** What a file gets once all of its content is written. */
export interface FileEnd {
  readonly size: number
  readonly mode: number
  readonly modifiedMs: number
  readonly owner: Owner | undefined
}

/** A file that is larger than a batch has a step in each of several batches. */
export interface FileStep {
  readonly type: 'file'
  readonly path: string
  readonly isNew: boolean
  readonly pieces: Piece[]
  end?: FileEnd
}

/** Paths are in Latin-1, because a name need not be UTF-8. */
export type Step =
  | FileStep
  | { readonly type: 'directory'; readonly path: string }
  | { readonly type: 'link' | 'symlink'; readonly path: string; readonly target: string }
  | { readonly type: 'mode'; readonly path: string; readonly mode: number }
  | { readonly type: 'owner'; readonly path: string; readonly owner: Owner }

export interface Batch {
  readonly steps: readonly Step[]
  readonly data: Uint8Array
}

/** The errors of names that contradict each other, or that the file system cannot hold. */
const faultsOfTar = ['EEXIST', 'ENOTDIR', 'EISDIR', 'ENAMETOOLONG', 'EINVAL', 'EILSEQ']

export function writeBatch(batch: Batch): void {
  try {
    runSteps(batch)
  } catch (cause) {
    const { code = '', message } = Object(cause)
    if (!faultsOfTar.includes(code) && !code.startsWith('ERR_')) throw cause
    throw new FndError('volume-refused', { detail: message, cause })
  }
}

function runSteps({ steps, data }: Batch): void {
  for (const step of steps) {
    const path = Buffer.from(step.path, 'latin1')
    switch (step.type) {
      case 'file':
        writeFile(path, step, data)
        break
      case 'directory':
        mkdirSync(path, { recursive: true })
        break
      case 'link':
        linkSync(Buffer.from(step.target, 'latin1'), path)
        break
      case 'symlink':
        symlinkSync(Buffer.from(step.target, 'latin1'), path)
        break
      case 'mode':
        chmodSync(path, step.mode)
        break
      case 'owner':
        lchownSync(path, ...step.owner)
    }
  }
}

function writeFile(path: Buffer, { isNew, pieces, end }: FileStep, data: Uint8Array): void {
  const fd = openSync(path, isNew ? 'wx' : constants.O_WRONLY | constants.O_NOFOLLOW)
  try {
    let length = 0
    for (const [first, last, position] of pieces) {
      for (let at = first; at < last;)
        at += writeSync(fd, data, at, last - at, position + at - first)
      length = position + last - first
    }
    if (end === undefined) return
    // The file may end in a hole.
    if (length < end.size) ftruncateSync(fd, end.size)
    futimesSync(fd, new Date(end.modifiedMs), new Date(end.modifiedMs))
    fchmodSync(fd, end.mode)
    if (end.owner) fchownSync(fd, ...end.owner)
  } finally {
    closeSync(fd)
  }
}
