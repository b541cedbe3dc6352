/** Sends a call over a socket of its own, and reads the response as it is on the wire. */
import { connect, type Socket } from 'node:net'
import { bodies, type Call } from './calls.ts'

export type RawRequest = Pick<
  Call,
  'method' | 'target' | 'version' | 'headers' | 'body' | 'framing'
>

export interface Received {
  /** The heads of 1xx responses before the final one. */
  readonly interim: readonly string[]
  readonly statusLine: string
  readonly lines: readonly string[]
  /** Latin-1, without the framing of chunks. After a handshake, the frame of the echo. */
  readonly body: string
  readonly end: 'complete' | 'closed' | 'timed out'
}

const timeoutMs = 20_000

class Reader {
  #text = ''
  #wake = () => {}
  stopped: 'closed' | 'timed out' | undefined

  constructor(socket: Socket) {
    const stop = (reason: 'closed' | 'timed out') => () => {
      this.stopped ??= reason
      this.#wake()
    }
    socket.on('data', (chunk: Buffer) => {
      this.#text += chunk.toString('latin1')
      this.#wake()
    })
    socket.on('close', stop('closed')).on('error', stop('closed'))
    socket.setTimeout(timeoutMs, stop('timed out'))
  }

  async #until(isEnough: () => boolean): Promise<void> {
    while (!isEnough() && this.stopped === undefined) {
      await new Promise<void>(resolve => {
        this.#wake = resolve
      })
    }
  }

  /** Gives less if the connection ends first. */
  async take(length: number): Promise<string> {
    await this.#until(() => this.#text.length >= length)
    const taken = this.#text.slice(0, length)
    this.#text = this.#text.slice(taken.length)
    return taken
  }

  /** Undefined if the connection ends first. */
  async takeUpTo(mark: string): Promise<string | undefined> {
    await this.#until(() => this.#text.includes(mark))
    const at = this.#text.indexOf(mark)
    return at < 0 ? undefined : (await this.take(at + mark.length)).slice(0, at)
  }

  hasMore(): Promise<void> {
    return this.#until(() => this.#text !== '')
  }
}

export function headOf({ method, target, version, headers, body, framing }: RawRequest): string {
  const lines = headers.map(([name, value]) => `${name}: ${value}\r\n`)
  if (framing === 'length') lines.push(`Content-Length: ${bodies[body].length}\r\n`)
  if (framing === 'chunked') lines.push('Transfer-Encoding: chunked\r\n')
  return `${method} ${target} HTTP/${version}\r\n${lines.join('')}\r\n`
}

function framedBodyOf({ body, framing }: RawRequest): string {
  const content = bodies[body]
  if (framing !== 'chunked') return content
  const chunks = [content.slice(0, 5), content.slice(5)].filter(chunk => chunk !== '')
  return [...chunks, ''].map(chunk => `${chunk.length.toString(16)}\r\n${chunk}\r\n`).join('')
}

export function fieldOf(lines: readonly string[], name: string): string | undefined {
  return lines.find(line => line.toLowerCase().startsWith(`${name}: `))?.slice(name.length + 2)
}

async function readChunks(reader: Reader): Promise<[body: string, isComplete: boolean]> {
  let body = ''
  for (;;) {
    const size = await reader.takeUpTo('\r\n')
    if (size === undefined) return [body, false]
    if (size === '0') return [body, (await reader.takeUpTo('\r\n')) === '']
    body += await reader.take(Number.parseInt(size, 16))
    await reader.take(2)
  }
}

async function readBody(reader: Reader, lines: readonly string[]): Promise<[string, boolean]> {
  if (fieldOf(lines, 'transfer-encoding') !== undefined) return readChunks(reader)
  const length = Number(fieldOf(lines, 'content-length') ?? Number.POSITIVE_INFINITY)
  const body = await reader.take(length)
  return [body, body.length === length]
}

/** A text frame with the mask 0. */
const message = '\x81\x82\0\0\0\0hi'
const echoLength = '\x81\x07echo hi'.length

/** `onBegun` is called when the response's body has begun to arrive. */
export async function exchange(
  address: { readonly port: number; readonly localAddress?: string },
  request: RawRequest,
  onBegun = () => {},
): Promise<Received> {
  const socket = connect({ host: '127.0.0.1', noDelay: true, ...address })
  using _ = { [Symbol.dispose]: () => void socket.destroy() }
  const reader = new Reader(socket)
  const send = (text: string) => socket.write(Buffer.from(text, 'latin1'))
  const has = (line: string) => request.headers.some(field => field.join(': ') === line)
  const waits = has('Expect: 100-continue') && request.version === '1.1' && request.body !== 'empty'
  send(headOf(request) + (waits ? '' : framedBodyOf(request)))
  const interim: string[] = []
  let head = await reader.takeUpTo('\r\n\r\n')
  while (head !== undefined && /^\S+ 1(?!01)/.test(head)) {
    if (interim.push(head) === 1 && waits) send(framedBodyOf(request))
    head = await reader.takeUpTo('\r\n\r\n')
  }
  const [statusLine = '', ...lines] = head?.split('\r\n') ?? []
  let [body, isComplete] = ['', head !== undefined]
  if (/^\S+ 101/.test(statusLine) && fieldOf(lines, 'sec-websocket-accept') !== undefined) {
    send(message)
    body = await reader.take(echoLength)
  } else if (request.method !== 'HEAD' && !/^\S+ (?:101|204|304)/.test(statusLine)) {
    if (fieldOf(lines, 'content-length') !== '0') await reader.hasMore()
    onBegun()
    ;[body, isComplete] = await readBody(reader, lines)
  }
  // Bytes beyond the end of the response would spoil the next one.
  if (fieldOf(lines, 'connection') === 'close') body += await reader.take(Number.POSITIVE_INFINITY)
  const end = isComplete ? 'complete' : (reader.stopped ?? 'closed')
  return { interim, statusLine, lines, body, end }
}
