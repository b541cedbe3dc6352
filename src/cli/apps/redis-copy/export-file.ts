/**
 * Reads a file of `fnd redis export`. A small key is one `RESTORE`. A large one is a run of
 * commands on a temporary key, which ends in an `EVAL` that renames it, or in an `UNLINK` if the
 * export had to read the key again. `SELECT` begins the keys of another database. Any other command
 * is refused, so a file cannot delete keys.
 */

import { createReadStream } from 'node:fs'
import { CliError } from '../../../base/cli-error.ts'
import { parseDatabase } from '../../../redis/databases.ts'
import { RequestParser } from '../../../redis/server/parser.ts'
import type { Args } from '../../../redis/types.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import { temporaryPrefix } from './copier.ts'
import { lengthCommands } from './small-keys.ts'

/** `deadline` is in milliseconds since 1970, or 0 for none. */
interface Named {
  readonly key: Bytes
  readonly deadline: string
}

export type SmallRecord = Named & { readonly kind: 'small'; readonly payload: Bytes }
export type RenameRecord = Named & {
  readonly kind: 'rename'
  readonly copy: Bytes
  readonly lengthCommand: string
  readonly length: string
}
export type ExportRecord =
  | SmallRecord
  | RenameRecord
  | { readonly kind: 'part'; readonly copy: Bytes; readonly command: Args }
  | { readonly kind: 'abandon'; readonly copy: Bytes }

/**
 * An `ECHO` of each frames the file, so that one which is cut between two keys is detected. The
 * files of earlier releases have neither.
 */
export const marks = { start: 'start of fnd redis export', end: 'end of fnd redis export' }

const requestBytes = 16 * 2 ** 20
const partCommands = new Set(
  'SET APPEND HSET RPUSH SADD ZADD XADD XCLAIM XDEL XGROUP XSETID XTRIM PEXPIRE'.split(' '),
)

/** Throws `CliError` where the file is not a whole export. */
export async function* readExport(path: string): AsyncGenerator<[ExportRecord, database: number]> {
  /** The temporary key whose run has not ended. */
  let building: Bytes | undefined
  let unfinished = 0
  let database = 0
  for await (const command of readCommands(path)) {
    const [name, text] = command
    if (name === 'ECHO' && (text === marks.start || text === marks.end)) {
      unfinished += text === marks.start ? 1 : -1
      continue
    }
    if (name === 'SELECT' && building === undefined) {
      database = databaseOf(command)
      continue
    }
    const record = recordOf(command) ?? refuse('it has a command that no export has')
    const copy = record.kind === 'small' ? undefined : record.copy
    if (building !== undefined && building !== copy) refuse('a large key is incomplete')
    building = record.kind === 'part' ? copy : undefined
    yield [record, database]
  }
  if (building !== undefined) refuse('it ends within a key')
  if (unfinished !== 0) refuse('it has been cut off')
}

async function* readCommands(path: string): AsyncGenerator<Args> {
  const parser = new RequestParser({ argumentBytes: requestBytes, requestBytes })
  for await (const text of createReadStream(path, 'latin1')) {
    parser.feed(text)
    for (let command = parser.next(); command !== undefined; command = parser.next())
      yield 'failure' in command ? refuse('it does not consist of Redis commands') : command
  }
  if (!parser.isBetweenRequests) refuse('it ends within a command')
}

function databaseOf([, index = '']: Args): number {
  const database = parseDatabase(index)
  return typeof database === 'number' ? database : refuse('it selects a database that fnd lacks')
}

function recordOf(command: Args): ExportRecord | undefined {
  const [name = '', ...args] = command
  if (name === 'RESTORE') {
    const [key = '', deadline = '', payload = '', flag] = args
    return flag === 'ABSTTL' ? { kind: 'small', key, deadline, payload } : undefined
  }
  if (name === 'EVAL') {
    const [, , copy = '', key = '', lengthCommand = '', length = '', deadline = ''] = args
    const isKnown = Object.values(lengthCommands).includes(lengthCommand)
    if (!isKnown || !copy.startsWith(temporaryPrefix)) return undefined
    return { kind: 'rename', copy, key, lengthCommand, length, deadline }
  }
  const copy = args[name === 'XGROUP' ? 1 : 0]
  if (!copy?.startsWith(temporaryPrefix)) return undefined
  if (name === 'UNLINK') return { kind: 'abandon', copy }
  return partCommands.has(name) ? { kind: 'part', copy, command } : undefined
}

function refuse(reason: string): never {
  throw new CliError('failed', `the source is not a whole file of fnd redis export: ${reason}`, {
    hint: 'export it again; for an RDB or AOF file, start a Redis on it and import from its URL',
  })
}
