/** Puts a bridge in front of real processes that use the older formats. */

import { afterEach } from 'bun:test'
import { join } from 'node:path'
import type { FndError } from '../../../src/base/errors.ts'
import { Bridge } from '../../../src/exec/docker/stdio/bridge.ts'
import { StdioErrorResponse } from '../../../src/exec/docker/stdio/format-error.ts'
import type { OneShot, Stdio } from '../../../src/exec/docker/stdio/protocol.ts'
import type { Exit, FnSpec } from '../../../src/exec/driver.ts'
import type { Exchanger, FnResponse, OutgoingBody } from '../../../src/http/client/exchange.ts'
import type { ExchangeFailure } from '../../../src/http/client/exchange-error.ts'
import { specOf } from '../../contract/driver.ts'

const closers: (() => void | Promise<void>)[] = []
/** Must be called by each test file. */
export function useBridges(): void {
  afterEach(async () => {
    for (const close of closers.splice(0).reverse()) await close()
  })
}

export const limits = { headBytesMax: 64 * 1024, bodyBytesMax: 0 }
export const mib = 1024 * 1024

type Child = Bun.Subprocess<'pipe', 'pipe', 'inherit'>

export function spawn(
  command: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Child {
  const child = Bun.spawn([...command], {
    stdin: 'pipe',
    stdout: 'pipe',
    stderr: 'inherit',
    env: { PATH: '/usr/bin:/bin', ...env },
  })
  closers.push(async () => {
    child.kill('SIGKILL')
    await child.exited
  })
  return child
}

export async function exitOf(child: Child): Promise<Exit> {
  await child.exited
  const { exitCode: code, signalCode } = child
  return { code, signal: signalCode === null ? null : String(signalCode), outOfMemory: false }
}

export function stdioOf(child: Child): Stdio {
  return {
    stdin: {
      write: async bytes => {
        await child.stdin.write(bytes)
        await child.stdin.flush()
      },
      end: () => void child.stdin.end(),
    },
    stdout: child.stdout,
  }
}

export interface Hot {
  readonly bridge: Bridge
  readonly client: Exchanger
  readonly child: Child
}

export function openHot(
  format: 'http' | 'json',
  overrides: Partial<FnSpec> = {},
  own = limits,
): Hot {
  const child = spawn(['node', join(import.meta.dir, 'fixtures', `${format}-fn.mjs`)])
  return { child, ...openOver(stdioOf(child), { format, ...overrides }, own) }
}

export function openOver(
  stdio: Stdio,
  overrides: Partial<FnSpec>,
  own = limits,
  exited?: Promise<Exit>,
): Pick<Hot, 'bridge' | 'client'> {
  const target = { kind: 'hot', stdio, ...(exited && { exited }) } as const
  const bridge = new Bridge(specOf('img', overrides), own, target)
  closers.push(() => bridge.dispose())
  return { bridge, client: bridge }
}

interface Outcome {
  readonly status: number
  readonly headers: Record<string, string>
  readonly length: number | undefined
  readonly body: Buffer
  readonly refusal: FndError | undefined
  readonly fault: ExchangeFailure | null
}

/** Makes a call and waits until it finishes, with any outcome. */
export async function call(
  client: Exchanger,
  request: Partial<OutgoingBody> & { readonly head?: string } = {},
): Promise<Outcome> {
  let response: FnResponse | undefined
  let body: Promise<Buffer> = Promise.resolve(Buffer.alloc(0))
  const fault = await new Promise<ExchangeFailure | null>(resolve => {
    client.exchange(
      request.head ?? headOf('/t/demo/about'),
      { body: null, length: undefined, ...request },
      {
        onResponse: got => {
          response = got
          body = collectBody(got.body)
        },
        onExchangeFinished: (_, why) => resolve(why),
      },
    )
  })
  const bytes = await body
  const headers: Record<string, string> = {}
  for (let i = 0; i < (response?.headers.length ?? 0); i += 2) {
    headers[response?.headers[i] ?? ''] = response?.headers[i + 1] ?? ''
  }
  const refusal = response instanceof StdioErrorResponse ? response.error : undefined
  return {
    status: response?.status ?? 0,
    headers,
    length: response?.length,
    body: bytes,
    refusal,
    fault,
  }
}

async function collectBody(body: FnResponse['body']): Promise<Buffer> {
  if (body instanceof Uint8Array) return Buffer.from(body)
  const pieces: Buffer[] = []
  try {
    for await (const piece of body) pieces.push(Buffer.from(piece))
  } catch {
    // The exchange's error gives the reason.
  }
  return Buffer.concat(pieces)
}

export function headOf(path: string, headers: readonly string[] = [], method = 'POST'): string {
  const url = `http://fnd.test${path}`
  const lines = ['fn-intent: httprequest', `fn-http-method: ${method}`, ...headers]
  return `${fndLines}${lines.join('\r\n')}\r\nfn-http-request-url: ${url}\r\n`
}

export const fndLines =
  'POST /call HTTP/1.1\r\nhost: localhost\r\nfn-call-id: 01CALL\r\n' +
  'fn-deadline: 2026-01-30T16:52:39Z\r\n'

export function streamOf(pieces: readonly Uint8Array[]): ReadableStream<Uint8Array> {
  return new ReadableStream({
    start: controller => {
      // The client frees what it has sent.
      for (const piece of pieces) controller.enqueue(new Uint8Array(piece))
      controller.close()
    },
  })
}

export const bytesOf = (length: number) => Buffer.alloc(length, 'abcdefghij')

export interface Cold {
  readonly client: Exchanger
  readonly bridge: Bridge
  /** The processes started so far. */
  readonly runs: { readonly child: Child; readonly signal: AbortSignal }[]
}

/** Opens a bridge that runs a shell script for each call. */
export function openCold(
  script: string,
  overrides: Partial<FnSpec> = {},
  exit: Partial<Exit> = {},
): Cold {
  const runs: Cold['runs'] = []
  const oneShot: OneShot = {
    run: async (env, signal) => {
      const child = spawn(['sh', '-c', script], env)
      runs.push({ child, signal })
      signal.addEventListener('abort', () => child.kill('SIGKILL'))
      const exited = exitOf(child).then(own => ({ ...own, ...exit }))
      return { ...stdioOf(child), exited }
    },
  }
  return { runs, ...openWith(oneShot, overrides) }
}

export function openWith(oneShot: OneShot, overrides: Partial<FnSpec> = {}) {
  const spec = specOf('img', { format: 'default', ...overrides })
  const bridge = new Bridge(spec, limits, { kind: 'cold', oneShot })
  closers.push(() => bridge.dispose())
  return { bridge, client: bridge }
}
