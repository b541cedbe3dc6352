/** Decodes the body of a call by its content type. */

import { strictTextOf } from '../base/text.ts'
import type { Call } from './call.ts'

/** JSON as a value, text as a string, all else as bytes; no type means "JSON if it is". */
export async function inputFrom({
  request,
  hasBody,
}: Pick<Call, 'request' | 'hasBody'>): Promise<unknown> {
  const type = (request.headers.get('content-type') ?? '').toLowerCase()
  const isJson = type === '' || type.startsWith('application/json') || type.includes('+json')
  const bytes = hasBody ? new Uint8Array(await request.arrayBuffer()) : new Uint8Array()
  const content = isJson || isText(type) ? textOrBytesOf(bytes, type) : bytes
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

function isText(type: string): boolean {
  return type.startsWith('text/') || type.startsWith('application/x-www-form-urlencoded')
}

/** Types are often wrong: `curl --data-binary` labels every file as a form. */
export function textOrBytesOf<T extends Uint8Array>(bytes: T, type: string): string | T {
  return strictTextOf(bytes, type)?.replace(/^\ufeff/, '') ?? bytes
}
