/** Decodes the body of a call by its content type. */

import { strictTextOf } from '../../base/text.ts'
import type { Call } from '../call.ts'
import { hasFittingLength, readWholeBody } from './whole-body.ts'

type Source = Pick<Call, 'request' | 'hasBody' | 'isUtf8'>

/** JSON as a value, text as a string, all else as bytes; no type means "JSON if it is". */
export async function inputFrom({ request, hasBody, isUtf8 }: Source): Promise<unknown> {
  const type = (request.headers.get('content-type') ?? '').toLowerCase()
  const isJson = type === '' || type.startsWith('application/json') || type.includes('+json')
  const isTextual = isJson || isText(type)
  let content: string | Uint8Array
  if (!hasBody) content = isTextual ? '' : new Uint8Array()
  else if (isTextual && isUtf8 && !otherCharset.test(type) && hasFittingLength(request))
    content = await request.text()
  else {
    const bytes = new Uint8Array(await readWholeBody(request))
    content = isTextual ? textOrBytesOf(bytes, type) : bytes
  }
  if (!isJson || typeof content !== 'string') return content
  if (content === '') return undefined
  try {
    return JSON.parse(content)
  } catch (cause) {
    // Fn's FDK hands over the text as it is.
    if (cause instanceof SyntaxError) return content
    throw cause
  }
}

const otherCharset = /charset=(?!utf-8$)/

function isText(type: string): boolean {
  return type.startsWith('text/') || type.startsWith('application/x-www-form-urlencoded')
}

/** Types are often wrong: `curl --data-binary` labels every file as a form. */
export function textOrBytesOf<T extends Uint8Array>(bytes: T, type: string): string | T {
  return strictTextOf(bytes, type)?.replace(/^\ufeff/, '') ?? bytes
}
