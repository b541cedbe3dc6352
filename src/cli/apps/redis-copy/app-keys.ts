/** Reaches an app's keys through the admin API, since the Redis port is usually on loopback. */
import { CliError } from '../../../base/cli-error.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import type { FndClient } from '../../client.ts'
import { requireApp } from '../../objects.ts'
import {
  ErrorReply,
  encodeCommand,
  failProtocol,
  type OpenDatabase,
  type Reply,
  ReplyReader,
} from './resp.ts'

/** Below the default body limit of nginx, and small enough to hold up no other app. */
const requestBytesMax = 256 * 1024
const requestCommandsMax = 2000

/** Takes at least one command. */
function nextBody(commands: readonly Bytes[], start: number): Bytes {
  let text = ''
  for (const command of commands.slice(start, start + requestCommandsMax)) {
    if (text !== '' && text.length + command.length > requestBytesMax) break
    text += command
  }
  return text
}

async function post(client: FndClient, app_id: string, body: Bytes): Promise<Reply[]> {
  const headers = { 'content-type': 'application/octet-stream' }
  const input = { app_id, headers, bytes: Buffer.from(body, 'latin1') }
  const response = await client.open('POST /fnd/v1/apps/:app_id/redis/commands', input)
  if (!response.ok) throw await client.failure(response)
  const bytes = await response.arrayBuffer().catch((cause: unknown) => {
    throw new CliError('unreachable', `lost the connection to ${client.url}`, { cause })
  })
  const reader = new ReplyReader()
  reader.feed(Buffer.from(bytes))
  const last = reader.replies.at(-1)
  if (last instanceof ErrorReply && last.message.startsWith('CLUSTERDOWN')) {
    throw new CliError('failed', last.message)
  }
  return reader.replies
}

export async function openAppKeys(client: FndClient, app: string): Promise<OpenDatabase> {
  const { id } = await requireApp(client, app)
  return async database => {
    // Each request begins in database 0.
    const select = database === 0 ? '' : encodeCommand(['SELECT', String(database)])
    // A server of 0.9.0 would refuse only the `SELECT`, and run the rest in database 0.
    const [reply] = select === '' ? [] : await post(client, id, select)
    if (reply instanceof ErrorReply) {
      throw new CliError('failed', `cannot use database ${database} of ${app}: ${reply.message}`, {
        hint: 'databases other than 0 need an fnd newer than 0.9.0 on every node; see fnd nodes',
      })
    }
    return async commands => {
      const encoded = commands.map(encodeCommand)
      const replies: Reply[] = []
      while (replies.length < commands.length) {
        const more = await post(client, id, select + nextBody(encoded, replies.length))
        if (select !== '') more.shift()
        if (more.length === 0) failProtocol()
        replies.push(...more)
      }
      return replies
    }
  }
}
