/** How answers are framed for their callers. */
import { describe, expect, test } from 'bun:test'
import { responseFrom } from '../../src/api/answer-body.ts'
import type { Reply } from '../../src/http/exchange.ts'

const replyOf = (body: Reply['body'], length?: number): Reply => ({
  status: 200,
  headers: [],
  length,
  body,
})

describe('an answer to HEAD', () => {
  test.each([
    ['the length of the body that is left out', replyOf(new Uint8Array(9), 9), undefined, 9],
    ['the same of a stream', replyOf(new Blob([new Uint8Array(9)]).stream(), 9), undefined, 9],
    ['what the function says of GET', replyOf(new Uint8Array(0), 0), 1000, 1000],
    ['nothing where nothing is known', replyOf(new Uint8Array(0), 0), undefined, undefined],
  ])('has %s', (_, reply, lengthSaid, length) => {
    const response = responseFrom(reply, 'HEAD', { status: 200, lines: '', lengthSaid })
    expect([response.length, response.body]).toEqual([length, new Uint8Array()])
  })
})
