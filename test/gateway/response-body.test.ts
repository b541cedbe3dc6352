/** How response bodies are framed for callers. */
import { describe, expect, test } from 'bun:test'
import { responseFrom } from '../../src/gateway/response-body.ts'
import type { FnResponse } from '../../src/http/client/exchange.ts'

const replyOf = (body: FnResponse['body'], length?: number): FnResponse => ({
  status: 200,
  headers: [],
  length,
  body,
})

describe('a response to HEAD', () => {
  test.each([
    ['the length of the body that is left out', replyOf(new Uint8Array(9), 9), undefined, 9],
    ['the same of a stream', replyOf(new Blob([new Uint8Array(9)]).stream(), 9), undefined, 9],
    ['what the function says of GET', replyOf(new Uint8Array(0), 0), 1000, 1000],
    ['nothing where nothing is known', replyOf(new Uint8Array(0), 0), undefined, undefined],
  ])('has %s', (_, reply, declaredLength, length) => {
    const response = responseFrom(reply, 'HEAD', { status: 200, lines: '', declaredLength })
    expect([response.length, response.body]).toEqual([length, new Uint8Array()])
  })
})
