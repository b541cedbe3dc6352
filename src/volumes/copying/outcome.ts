/** What a copy has done to the data directories of database servers, and its notices. Pure. */

import { posix } from 'node:path'
import * as is from '../../base/shape.ts'
import { shellWord } from '../../base/shell-word.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'

export type ChangedDatabase = is.Infer<typeof isChangedDatabase>
const isChangedDatabase = is.object({
  /** The data directory, relative to the path that the copy was sent to. */
  path: is.text,
  server: is.text,
  /** False if files were only added to the directory. */
  isReplaced: is.boolean,
})

export type CopyOutcome = is.Infer<typeof isCopyOutcome>
export const isCopyOutcome = is.object({
  databases: is.optional(is.array(isChangedDatabase)),
  /** The snapshot that has the files from before the copy. */
  previous: is.optional(is.positive),
})

export function describeChange(target: string, database: ChangedDatabase): string {
  const what = `the ${database.server} data directory ${posix.join(target, database.path)}`
  return database.isReplaced
    ? `note: replaced ${what} as a whole`
    : `warning: added data files to ${what}, which corrupts it if they are from another database`
}

export function describeUndo(volume: string, snapshot: number): string {
  return `to go back to snapshot ${snapshot}, run: fnd volumes restore ${shellWord(volume)} ${snapshot}`
}

export function noticesOfCopy(volume: string, target: string, outcome: CopyOutcome): Notice[] {
  const { databases = [], previous } = outcome
  const undo = previous === undefined ? '' : `; ${describeUndo(volume, previous)}`
  return databases.map(one =>
    notice(
      one.isReplaced ? 'database-replaced' : 'database-files-added',
      describeChange(target, one) + undo,
    ),
  )
}
