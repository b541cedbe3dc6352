/**
 * The renames that put copied files in place. A journal lists them before the first is made, so
 * that the next start can complete them after a crash, and no app starts on half of a copy.
 */

import { lstatSync, readFileSync, renameSync, rmSync, unlinkSync } from 'node:fs'
import { replaceFile } from '../../base/files/fsync.ts'

/** Paths are in Latin-1, because a name need not be UTF-8. */
export interface Move {
  readonly from: string
  readonly to: string
  /** The inode at `from`, which shows whether the move is still to be made. */
  readonly inode: string | undefined
  /** The files to delete first. Undefined if `to` is a directory that is replaced as a whole. */
  readonly obsolete?: readonly string[]
}

export type ReplaceDirectory = (from: Buffer, to: Buffer) => void

export const journalSuffix = '.moves'

export function inodeAt(path: Buffer): string | undefined {
  return lstatSync(path, { bigint: true, throwIfNoEntry: false })?.ino.toString()
}

export function makeMoves(moves: readonly Move[], replaceDirectory?: ReplaceDirectory): void {
  for (const { from, to, obsolete } of moves) {
    if (obsolete === undefined) replaceDirectory?.(bytesOf(from), bytesOf(to))
    else {
      for (const path of obsolete.map(bytesOf))
        if (lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === false) unlinkSync(path)
      renameSync(bytesOf(from), bytesOf(to))
    }
  }
}

/** The journal is removed even after a failure, because the app then changes the files again. */
export function withJournal(journal: string, moves: readonly Move[], run: () => void): void {
  replaceFile(journal, JSON.stringify(moves))
  try {
    run()
  } finally {
    rmSync(journal, { force: true })
  }
}

/** Call it before anything else uses the volumes, and before the copied files are deleted. */
export function completeMoves(journal: string, replaceDirectory: ReplaceDirectory): void {
  const all: Move[] = JSON.parse(readFileSync(journal, 'utf8'))
  const left = all.filter(({ from, inode }) => inodeAt(bytesOf(from)) === inode)
  makeMoves(left, replaceDirectory)
  rmSync(journal)
}

function bytesOf(latin1: string): Buffer {
  return Buffer.from(latin1, 'latin1')
}
