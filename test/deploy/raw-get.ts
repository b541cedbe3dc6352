/** A request that is sent, and a response that is read, without the changes that `fetch` makes. */
import { once } from 'node:events'
import { type IncomingHttpHeaders, request } from 'node:http'

export interface RawResult {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
  readonly text: string
}

export async function rawGet(
  server: string,
  path: string,
  headers: Readonly<Record<string, string>> = {},
  method = 'GET',
): Promise<RawResult> {
  const sent = request(server, { path, headers, method, agent: false }).end()
  const [response] = await once(sent, 'response')
  const body = Buffer.concat(await response.toArray())
  return { status: response.statusCode, headers: response.headers, body, text: body.toString() }
}
