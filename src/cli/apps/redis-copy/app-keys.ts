/** Reaches an app's keys through the admin API, since the Redis port is usually on loopback. */
import { CliError } from '../../../base/cli-error.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import type { FndClient } from '../../client.ts'
import { requireApp } from '../../objects.ts'
import { ErrorReply, encodeCommand, failProtocol, ReplyReader, type Send } from './resp.ts'

/** Below the default body limit of nginx, and small enough to hold up no other app. */
const requestBytesMax = 256 * 1024
const requestCommandsMax = 2000

/** Takes at least one command. */
function nextBody(commands: readonly Bytes[], start: number): Buffer {
  let text = ''
  for (const command of commands.slice(start, start + requestCommandsMax)) {
    if (text !== '' && text.length + command.length > requestBytesMax) break
    text += command
  }
  return Buffer.from(text, 'latin1')
}

export async function openAppKeys(client: FndClient, app: string): Promise<Send> {
  const app_id = (await requireApp(client, app)).id
  const headers = { 'content-type': 'application/octet-stream' }
  return async commands => {
    const encoded = commands.map(encodeCommand)
    const reader = new ReplyReader()
    const { replies } = reader
    while (replies.length < commands.length) {
      const start = replies.length
      const input = { app_id, headers, bytes: nextBody(encoded, start) }
      const response = await client.open('POST /fnd/v1/apps/:app_id/redis/commands', input)
      if (!response.ok) throw await client.failure(response)
      const body = await response.arrayBuffer().catch((cause: unknown) => {
        throw new CliError('unreachable', `lost the connection to ${client.url}`, { cause })
      })
      reader.feed(Buffer.from(body))
      const last = replies.length > start ? replies.at(-1) : failProtocol()
      if (last instanceof ErrorReply && last.message.startsWith('CLUSTERDOWN')) {
        throw new CliError('failed', last.message)
      }
    }
    return replies
  }
}
