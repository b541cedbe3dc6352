/** The format `cloudevent` of Fn 0.3: like `json`, with events of CloudEvents 0.1. Pure. */

import { FndError } from '../../../base/errors.ts'
import { isExactNumber, parseExact } from '../../../base/parse/json-text.ts'
import * as is from '../../../base/shape.ts'
import { type FormatCall, utf8From } from './format-call.ts'
import { bodyText, protocolOf, toJsonResponse } from './format-json.ts'

/** A caller that sends an event gets an event back; any other sends and gets the data alone. */
function isEvent(call: FormatCall): boolean {
  return call.contentType.startsWith('application/cloudevents+json')
}

export function eventText(call: FormatCall, body: Uint8Array): string {
  const text = bodyText(call, body).replace(/^\ufeff/, '')
  const event = isEvent(call) ? parseJsonOrText(text) : wrapInEvent(call, text)
  if (!is.anyObject(event) || isExactNumber(event)) {
    throw new FndError('invalid-json', { detail: 'an event is an object' })
  }
  const own = is.anyObject(event.extensions) ? event.extensions : {}
  const extensions = { ...own, protocol: protocolOf(call), deadline: call.deadline }
  return `${JSON.stringify({ ...event, extensions })}\n`
}

function wrapInEvent(call: FormatCall, text: string): object {
  return {
    cloudEventsVersion: '0.1',
    eventID: call.id,
    eventType: 'http',
    source: call.url,
    contentType: utf8From(call.contentType),
    data: text === '' ? undefined : parseJsonOrText(text),
  }
}

export function parseEventResponse(
  call: FormatCall,
  text: string,
): ReturnType<typeof toJsonResponse> {
  const event = parseJsonOrText(text)
  if (!is.anyObject(event)) return { error: 'it must be an object' }
  const { data, contentType, extensions } = event
  const isText = typeof data === 'string' && !/json/.test(JSON.stringify(contentType ?? ''))
  const payload = isText ? data : JSON.stringify(data)
  return toJsonResponse({
    body: isEvent(call) ? text : payload,
    content_type: contentType,
    // A status may be written as `200.0`.
    protocol: is.anyObject(extensions)
      ? JSON.parse(JSON.stringify(extensions)).protocol
      : undefined,
  })
}

/** Text that is not JSON stays a string. Numbers keep their digits. */
function parseJsonOrText(text: string): unknown {
  try {
    return parseExact(text)
  } catch {
    return text
  }
}
