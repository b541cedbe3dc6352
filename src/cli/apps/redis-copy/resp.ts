/** The client's side of RESP2. */
import { CliError } from '../../../base/cli-error.ts'
import type { Args } from '../../../redis/types.ts'
import type { Bytes } from '../../../store/redis/codec.ts'

export class ErrorReply extends Error {}

/** An integer is kept as its text. */
export type Reply = Bytes | null | ErrorReply | Reply[]

/** Sends commands in a pipeline, and returns a reply for each. Rejects with `CliError`. */
export type Send = (commands: readonly Args[]) => Promise<Reply[]>

/** Returns a `Send` for one database. Rejects with `CliError` if that cannot be selected. */
export type OpenDatabase = (database: number) => Promise<Send>

/** The memory that the replies to one pipeline may take. Further replies become `tooLarge`. */
const keptBytesMax = 32 * 2 ** 20
const itemOverhead = 16
const lineBytesMax = 64 * 1024
export const tooLarge = new ErrorReply(`ERR the reply exceeds ${keptBytesMax / 2 ** 20} MiB`)

export function encodeCommand(args: Args): Bytes {
  let text = `*${args.length}\r\n`
  for (const arg of args) text += `$${arg.length}\r\n${arg}\r\n`
  return text
}

export function failProtocol(): never {
  throw new CliError('failed', 'the server does not reply as Redis does', {
    hint: 'check the host and port; a server with TLS needs rediss://',
  })
}

/** This function and the next two throw a reply that is an error. */
export function textOf(reply: Reply | undefined): Bytes {
  if (reply instanceof ErrorReply) throw reply
  return typeof reply === 'string' ? reply : failProtocol()
}

export function listOf(reply: Reply | undefined): Reply[] {
  if (reply instanceof ErrorReply) throw reply
  return Array.isArray(reply) ? reply : failProtocol()
}

export const numberOf = (reply: Reply | undefined): number => Number(textOf(reply))

/** Collects the replies to one pipeline. */
export class ReplyReader {
  readonly replies: Reply[] = []
  /** The arrays that are not complete, the outermost first. */
  readonly #open: { readonly items: Reply[]; left: number }[] = []
  /** The beginning of the current line or bulk string. */
  #text: Bytes = ''
  /** The missing bytes of the current bulk string, with its line end. */
  #bulkLeft = 0
  #bytes = 0

  get #isKeeping(): boolean {
    return this.#bytes <= keptBytesMax
  }

  feed(chunk: Buffer): void {
    const text = chunk.toString('latin1')
    for (let at = 0; at < text.length;) {
      at = this.#bulkLeft > 0 ? this.#readBulk(text, at) : this.#readLine(text, at)
    }
  }

  #readBulk(chunk: Bytes, at: number): number {
    const end = Math.min(at + this.#bulkLeft, chunk.length)
    if (this.#isKeeping) this.#text += chunk.slice(at, end)
    this.#bulkLeft -= end - at
    if (this.#bulkLeft === 0) this.#add(this.#takeText())
    return end
  }

  #readLine(chunk: Bytes, at: number): number {
    const end = chunk.indexOf('\n', at) + 1 || chunk.length
    this.#text += chunk.slice(at, end)
    if (this.#text.length > lineBytesMax) failProtocol()
    if (chunk[end - 1] === '\n') this.#begin(this.#takeText())
    return end
  }

  #takeText(): Bytes {
    const text = this.#text.slice(0, -2)
    this.#text = ''
    return text
  }

  #begin(line: Bytes): void {
    const [type, rest] = [line[0], line.slice(1)]
    this.#bytes += line.length + itemOverhead
    if (type === '+' || type === ':') return this.#add(rest)
    if (type === '-') return this.#add(new ErrorReply(rest))
    const size = Number(rest)
    if ((type !== '$' && type !== '*') || !Number.isSafeInteger(size)) failProtocol()
    if (size < 0) this.#add(null)
    else if (type === '$') {
      this.#bytes += size
      this.#bulkLeft = size + 2
    } else if (size === 0) this.#add([])
    else this.#open.push({ items: [], left: size })
  }

  #add(reply: Reply): void {
    const array = this.#open.at(-1)
    if (array === undefined) return void this.replies.push(this.#isKeeping ? reply : tooLarge)
    if (this.#isKeeping) array.items.push(reply)
    if (--array.left > 0) return
    this.#open.pop()
    this.#add(array.items)
  }
}
