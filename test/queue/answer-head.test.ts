import { expect, test } from 'bun:test'
import { untypedHeader } from '../../src/http/headers.ts'
import { headerPairs, storedResponseHead } from '../../src/queue/envelope.ts'

test("a stored result has the function's headers, and none of fnd's", () => {
  const responseHeaders = ['fn-http-status', '201', 'Fn-Http-H-X-Own', 'a', untypedHeader, '1']
  const { status, head } = storedResponseHead(responseHeaders)
  expect([status, headerPairs(head)]).toEqual([201, [['x-own', 'a']]])
})
