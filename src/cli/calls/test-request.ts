/** `fnd call` with a method or a path, which goes through the admin API. */

import { CliError } from '../../base/cli-error.ts'
import { detectContentType } from '../body.ts'
import { requireFn } from '../objects.ts'
import type { Session } from '../session.ts'
import { showErrorOutput } from './failure.ts'

export interface RequestOptions {
  readonly method?: string
  readonly path?: string
  readonly data?: string
  readonly contentType?: string
  readonly header?: Headers
}

export async function sendTestRequest(
  session: Session,
  name: string,
  given: Bun.BodyInit | undefined,
  { method, path, data, contentType, header }: RequestOptions,
): Promise<void> {
  const { client, terminal } = session
  const { fn } = await requireFn(client, name)
  const headers = new Headers(header)
  const { body, type } = await detectContentType(given, data)
  const bytes = Buffer.from(await new Response(body).arrayBuffer())
  if (contentType !== undefined) headers.set('content-type', contentType)
  if (bytes.length > 0 && !headers.has('content-type')) headers.set('content-type', type)
  const request = {
    method,
    path,
    headers: Object.fromEntries(headers),
    body_base64: bytes.toString('base64'),
  }
  const result = await client.request('POST /fnd/v1/fns/:fn_id/test', {
    fn_id: fn.id,
    body: request,
  })
  if (session.isJson) {
    const pairs = result.headers.map(([name = '', value = '']): [string, string] => [name, value])
    await session.print({ ...result, headers: Object.fromEntries(new Headers(pairs)) }, () => '')
  } else {
    await terminal.write(result.body ?? Buffer.from(result.body_base64 ?? '', 'base64'))
    if (terminal.isOutTty && !result.body?.endsWith('\n')) await terminal.write('\n')
  }
  if (result.truncated)
    terminal.note("the body is incomplete; for all of it, use the trigger's URL")
  if (result.status < 400) return
  if (result.status >= 500) await showErrorOutput(session, result.call_id)
  throw new CliError('failed', `the response has the status ${result.status}`, {
    hint: `see its output with: fnd logs ${result.call_id}`,
  })
}
