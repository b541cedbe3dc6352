/**
 * The format `default`: a container for each call. Its stdin is the request body, its stdout the
 * response body, and its exit code says whether it succeeded.
 */
import type { Exit, FnSpec } from '../../driver.ts'
import type { StdioExchange } from './exchange.ts'
import { type FormatCall, ironPayload, readCall } from './format-call.ts'
import { callEnv } from './format-env.ts'
import { failureOf } from './format-error.ts'
import { formatResponseHeaders } from './format-response.ts'
import { CallerGone, ContainerGone, type OneShot, type Stdio } from './protocol.ts'
import { sniffContentType } from './sniff.ts'

/**
 * Output up to this size is held until the exit code is known, so that a failure gets an error
 * status. Longer output is streamed, and a failure aborts the response.
 */
const heldBytesMax = 64 * 1024

export class PerCallSession {
  readonly #spec: FnSpec
  readonly #oneShot: OneShot

  constructor(spec: FnSpec, oneShot: OneShot) {
    this.#spec = spec
    this.#oneShot = oneShot
  }

  async serve(exchange: StdioExchange): Promise<void> {
    try {
      const call = readCall(exchange.head, this.#spec.fnId)
      const container = await this.#oneShot.run(callEnv(this.#spec, call), exchange.signal)
      const payload = this.#spec.dialect === 'iron' ? ironPayload(call) : undefined
      void upload(exchange, container.stdin, payload)
      await download(exchange, call, container, this.#spec.dialect)
      exchange.finish()
    } catch (cause) {
      // Every call has its own container, so a failure never makes the instance unfit.
      exchange.fail(cause, true)
    }
  }
}

async function upload(
  exchange: StdioExchange,
  stdin: Stdio['stdin'],
  payload: Uint8Array | undefined,
): Promise<void> {
  if (payload !== undefined) {
    await tryWrite(stdin, payload)
    return stdin.end()
  }
  try {
    for (;;) {
      const piece = await exchange.read()
      if (piece === undefined) return stdin.end()
      if (!(await tryWrite(stdin, piece))) return
    }
  } catch (cause) {
    // Either the caller disconnected and the container is killed, or the response is complete.
    if (!(cause instanceof CallerGone)) throw cause
  }
}

/** False if the write fails: a program need not read its input, and may exit early. */
async function tryWrite(stdin: Stdio['stdin'], bytes: Uint8Array): Promise<boolean> {
  try {
    await stdin.write(bytes)
    return true
  } catch (cause) {
    if (!(cause instanceof Error)) throw cause
    return false
  }
}

async function download(
  exchange: StdioExchange,
  call: FormatCall,
  { stdout, exited }: Awaited<ReturnType<OneShot['run']>>,
  dialect: FnSpec['dialect'],
): Promise<void> {
  const reader = stdout.getReader() as ReadableStreamDefaultReader<Uint8Array>
  const held: Uint8Array[] = []
  let heldBytes = 0
  for (;;) {
    const piece = await readFrom(reader, exited)
    if (piece === undefined) break
    if (exchange.hasResponded) {
      await exchange.write(piece, false)
      continue
    }
    held.push(piece)
    heldBytes += piece.length
    if (heldBytes <= heldBytesMax) continue
    const first = Buffer.concat(held)
    exchange.begin(formatResponseHeaders(call, null, sniffContentType(first, dialect)), undefined)
    await exchange.write(first, false)
  }
  const failure = failureOf(await exited)
  if (failure !== undefined) throw failure
  if (exchange.hasResponded) return
  const body = Buffer.concat(held)
  exchange.begin(formatResponseHeaders(call, null, sniffContentType(body, dialect)), body.length)
  await exchange.write(body, true)
}

/** The next chunk of output; undefined at end of stream. */
async function readFrom(
  reader: ReadableStreamDefaultReader<Uint8Array>,
  exited: Promise<Exit>,
): Promise<Uint8Array | undefined> {
  try {
    return (await reader.read()).value
  } catch (cause) {
    if (!(cause instanceof Error)) throw cause
    // Truncated output must not pass as complete, even if the program succeeded.
    throw failureOf(await exited) ?? new ContainerGone('stdout was truncated', { cause })
  }
}
