/** Calls a module's form in this process, with the headers that fnd sends to the worker. */
import { assert } from '../../src/base/errors.ts'
import { IdSource } from '../../src/base/ids/ids.ts'
import { runtimeHead } from '../../src/http/client/runtime-head.ts'
import { pairsOf } from '../../src/http/server/response.ts'
import { Call } from '../../src/runtime/call.ts'
import { type FormDeps, formOf } from '../../src/runtime/forms/forms.ts'

type Fields = Readonly<Record<string, string>>

export const acceptedMs = Date.UTC(2026, 2, 12, 19, 3, 58)
export const callId = new IdSource({ nowMs: () => acceptedMs } as never, {
  machine: 1n,
  counter: 0,
}).next()

export const queued = { 'fnd-attempt': '2' }
export const scheduled = {
  ...queued,
  'content-type': 'text/plain; charset=utf-8',
  'fnd-schedule': 'nightly',
  'fnd-schedule-cron': '0 3 * * *',
  'fnd-scheduled-at': '2026-03-13T03:00:00.000Z',
}

/** The headers of a POST to a trigger. */
export function viaTrigger(headers: Fields = {}): Fields {
  const prefixed = Object.entries(headers).map(([name, value]) => [
    name === 'content-type' ? name : `fn-http-h-${name}`,
    value,
  ])
  return {
    'fn-intent': 'httprequest',
    'fn-http-method': 'POST',
    'fn-http-request-url': 'https://api.shop.example/t/shop/job',
    ...Object.fromEntries(prefixed),
  }
}

interface Options {
  readonly env?: Fields
  readonly manifest?: Partial<FormDeps['manifest']>
}

export function formIn(module: Record<string, unknown>, { env, manifest }: Options = {}) {
  return formOf(module, {
    env: { FN_FN_NAME: 'job', ...env },
    manifest: { kind: 'module', entry: 'main.ts', traced: true, ...manifest },
    load: name => import(name),
  })
}

export async function callerOf(module: Record<string, unknown>, options?: Options) {
  const form = await formIn(module, options)
  assert(form !== undefined && 'handle' in form, 'the module has a handler')
  return async (fields: Fields = {}, content: string | Uint8Array = '') => {
    const body = Buffer.from(content)
    const lines = Object.entries({ host: 'localhost', 'fn-call-id': callId, ...fields })
      .map(([name, value]) => `${name}: ${value}\r\n`)
      .join('')
    const head = runtimeHead(`POST /call HTTP/1.1\r\n${lines}`, { body }).text
    const headers = pairsOf(
      `${head.slice(head.indexOf('\n') + 1)}content-length: ${body.length}\r\n`,
    )
    const request = new Request('http://localhost/call', { method: 'POST', headers, body })
    const result = await (form.kind === 'plain'
      ? form.handle(request)
      : form.handle(new Call(request)))
    const response = form.encode?.(result) ?? (result as Response)
    const status = Number(response.headers.get('fn-http-status') ?? 200)
    return { status, headers: response.headers, text: await response.text() }
  }
}
