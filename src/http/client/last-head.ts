/**
 * Recognises a response head by its bytes. A function mostly repeats its last head, apart from the
 * length. A known head is not parsed again, and its array of headers is the key of later caches.
 */
import type { ParsedResponseHead } from '../wire.ts'

export interface KnownHead extends ParsedResponseHead {
  /** The size of the head, including its final empty line. */
  readonly end: number
}

type Translate = (head: ParsedResponseHead) => ParsedResponseHead

/** A head in which only the value of `Content-Length` is left open. */
interface Template {
  /** Where that value is in the remembered text. */
  readonly from: number
  readonly to: number
  /** The translation of the head without that header. */
  readonly head: ParsedResponseHead
}

/** As in `parseHead`. */
const lengthDigitsMax = 15
const lengthName = '\r\ncontent-length: '

export class LastHead {
  readonly #translate: Translate
  #text = ''
  #parsed: ParsedResponseHead | undefined
  #exact: KnownHead | undefined
  /** Undefined until it is needed, and null for a head that has none. */
  #template: Template | null | undefined = null

  constructor(translate: Translate) {
    this.#translate = translate
  }

  /** Returns the translation. `text` is the head in Latin-1, with its final empty line. */
  remember(head: ParsedResponseHead, text: string): KnownHead {
    const { status, headers, framing, isKeepAlive } = this.#translate(head)
    this.#text = text
    this.#parsed = head
    this.#template = undefined
    this.#exact = { status, headers, framing, isKeepAlive, end: text.length }
    return this.#exact
  }

  /**
   * The head with which `bytes` start, if it is known. Unless `needsLengthHeader` is set, it may
   * have another length, which is then only in `framing`.
   */
  match(bytes: Uint8Array, needsLengthHeader: boolean): KnownHead | undefined {
    const text = this.#text
    const same = sameCount(text, 0, bytes, 0)
    if (same === text.length) return this.#exact
    if (needsLengthHeader) return undefined
    if (this.#template === undefined) {
      if (!isInLength(text, same)) return undefined
      this.#template = this.#makeTemplate()
    }
    const template = this.#template
    if (template === null || same < template.from) return undefined
    let framing = 0
    let at = template.from
    for (; isDigit(bytes[at] ?? 0); at += 1) framing = framing * 10 + (bytes[at] ?? 0) - 48
    if (at === template.from || at - template.from > lengthDigitsMax) return undefined
    const rest = text.length - template.to
    if (sameCount(text, template.to, bytes, at) !== rest) return undefined
    const { status, headers, isKeepAlive } = template.head
    return { status, headers, framing, isKeepAlive, end: at + rest }
  }

  /** Null if the head has its length twice, or a status that never has a body. */
  #makeTemplate(): Template | null {
    const parsed = this.#parsed
    if (parsed === undefined || parsed.status === 204 || parsed.status === 304) return null
    const all = parsed.headers
    const headers = all.filter((_, at) => all[at - (at % 2)]?.toLowerCase() !== 'content-length')
    const found = /\r\ncontent-length: (\d+)\r\n/i.exec(this.#text)
    if (found === null || headers.length !== all.length - 2) return null
    const from = found.index + lengthName.length
    const to = from + (found[1]?.length ?? 0)
    return { from, to, head: this.#translate({ ...parsed, headers }) }
  }
}

/** How many characters of the text, from `from` on, equal the bytes from `at` on. */
function sameCount(text: string, from: number, bytes: Uint8Array, at: number): number {
  const countMax = Math.min(text.length - from, bytes.length - at)
  let count = 0
  while (count < countMax && text.charCodeAt(from + count) === bytes[at + count]) count += 1
  return count
}

/** Whether a position is in the value of `Content-Length`, or right after it. */
function isInLength(text: string, position: number): boolean {
  let from = position
  while (from > 0 && isDigit(text.charCodeAt(from - 1))) from -= 1
  return text.slice(Math.max(0, from - lengthName.length), from).toLowerCase() === lengthName
}

function isDigit(code: number): boolean {
  return code >= 48 && code <= 57
}
