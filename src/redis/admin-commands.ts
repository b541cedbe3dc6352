/** Runs commands that came through the admin API, for clients that cannot reach the Redis port. */

import { FndError } from '../base/errors.ts'
import type { Bytes } from '../store/redis/codec.ts'
import { commandTable, isBlocking } from './command-table.ts'
import { databaseCount, parseDatabase, upgradeAdvice } from './databases.ts'
import type { ServerContext } from './server/client.ts'
import { RequestParser } from './server/parser.ts'
import { restoreBytesMax } from './sizes.ts'
import type { Work } from './time-share.ts'
import type { Args, Request } from './types.ts'

const sliceBytes = 64 * 1024
const commandsMax = 10_000

function refuse(problem: string): never {
  throw new FndError('invalid-field', { field: 'body', detail: `body ${problem}` })
}

/** After a refused `SELECT`, the commands behind it would run in the wrong database. */
function selectedBy(server: ServerContext, [, index = '', extra]: Args): number {
  const database = parseDatabase(index)
  if (typeof database === 'string' || extra !== undefined) {
    refuse(`has a SELECT that does not name one database from 0 to ${databaseCount - 1}`)
  }
  if (database === 0 || !server.isUpgradePending) return database
  throw new FndError('upgrade-pending', { detail: `database ${database} needs ${upgradeAdvice}` })
}

function* parseRequests(server: ServerContext, body: Buffer): Work<Request[]> {
  // The leader refuses a value that is too large, with an error for that command alone.
  const parser = new RequestParser({
    argumentBytes: restoreBytesMax,
    requestBytes: restoreBytesMax,
  })
  const requests: Request[] = []
  let database = 0
  for (let at = 0; at < body.length; at += sliceBytes) {
    parser.feed(body.toString('latin1', at, at + sliceBytes))
    for (let command = parser.next(); command !== undefined; command = parser.next()) {
      if ('failure' in command) refuse('has a command that is malformed or too large')
      const name = command[0]?.toLowerCase() ?? ''
      if (!commandTable.has(name) || isBlocking(name, command)) {
        refuse(`has a command that is unknown or needs a connection: ${name.slice(0, 40)}`)
      }
      if (name === 'select') database = selectedBy(server, command)
      requests.push({ command, database })
      if (requests.length > commandsMax) refuse(`has over ${commandsMax} commands`)
    }
    yield
  }
  return parser.heldBytes === 0 ? requests : refuse('ends within a command')
}

/** Stops early after long replies; the commands without a reply have then not run. */
export async function runAdminCommands(
  server: ServerContext,
  appId: string,
  body: Buffer,
): Promise<Bytes> {
  const requests = await server.share.perform(appId, parseRequests(server, body))
  const session = server.session(appId)
  try {
    return (await session.execute(requests, 2)).join('')
  } finally {
    session.close()
  }
}
