import { expect, test } from 'bun:test'
import { FndError } from '../../src/base/errors.ts'
import { failureText } from '../../src/cli/calls/failure.ts'
import { withoutPreloadFrames } from '../../src/exec/service/frames.ts'
import { Exceptions, type FailedCall } from '../../src/logs/exceptions/exceptions.ts'
import { describeThrown, nameDefaultFrames, withoutFramesOf } from '../../src/runtime/thrown.ts'

const call: FailedCall = {
  id: 'a',
  arrivedMs: 5,
  outcome: 200,
  exception: undefined,
  startFailure: undefined,
  running: { name: 'instance' },
}

function afterOutput(text: string, callId = 'a'): Exceptions {
  const exceptions = new Exceptions({ clock: { monotonicMs: () => 10 } })
  for (const line of text.split('\n')) exceptions.read('instance', callId, Buffer.from(line))
  return exceptions
}

test.each([
  ['TypeError: no\n    at f (a.js:1:1)\nPOST / 500', 'TypeError: no'],
  ['\x1b[31mError [ERR_X]: no\x1b[0m\r', 'Error [ERR_X]: no'],
  [' ⨯ Error: no', 'Error: no'],
  [
    'Traceback (most recent call last):\n  File "a.py"\n    f()\nshop.Gone: no\nbye',
    'shop.Gone: no',
  ],
  ['Exception in thread "main" java.io.IOException: no', 'java.io.IOException: no'],
  ['2026/01/01 10:00:00 http: panic serving 127.0.0.1:5: no', 'no'],
  ['PHP Fatal error:  Uncaught Exception: no in a.php:3', 'Exception: no in a.php:3'],
  ["a.rb:3:in 'f': no (RuntimeError)", 'no (RuntimeError)'],
  ['listening\n0 errors: fine', undefined],
])('the exception in %j', (text, expected) => {
  expect(afterOutput(text).lookupFor(call)()).toBe(expected)
})

test("a call gets neither another call's exception nor that of an earlier attempt", async () => {
  expect(await afterOutput('Error: no').ofCall(call)).toBe('Error: no')
  expect(await afterOutput('Error: no', 'b').ofCall(call)).toBeUndefined()
  expect(await afterOutput('Error: no', '').ofCall(call)).toBeUndefined()
  expect(await afterOutput('Error: no').ofCall({ ...call, arrivedMs: 11 })).toBeUndefined()
})

test('all calls of a crashed instance get its exception, or else its exit status', async () => {
  const died = { ...call, outcome: 'closed-before-head' } as const
  const exit = 'fnd: the instance ended: exit code 1'
  expect(await afterOutput(`Uncaught exception: no\n${exit}`, 'b').ofCall(died)).toBe('no')
  expect(await afterOutput(exit, 'b').ofCall(died)).toBe('the instance ended: exit code 1')
})

test('a failed start has the exception in its output', () => {
  const startFailure = 'exit code 1: loading\nError: no\n    at /fn/a.js:1:1'
  expect(afterOutput('').lookupFor({ ...call, startFailure })()).toBe('Error: no')
})

test('any thrown value becomes one short line', () => {
  const { proxy, revoke } = Proxy.revocable({}, {})
  revoke()
  const samples: [unknown, string][] = [
    [new TypeError('first\r\nsecond'), 'TypeError: first'],
    [new Error('\nInvalid query:\n  no table'), 'Error: Invalid query: no table'],
    [new Error('[\n  "required"\n]'), 'Error: [ "required" ]'],
    ['x'.repeat(1e6), `${'x'.repeat(199)}…`],
    ['\x1b[2Ja\0b', 'a b'],
    [new (class PayError extends Error {})('no'), 'PayError: no'],
    [undefined, 'undefined'],
    [{ code: 7 }, '{ code: 7 }'],
    [{ message: 'no' }, 'no'],
    [proxy, 'a value that cannot be printed was thrown'],
  ]
  for (const [value, line] of samples) expect(describeThrown(value)).toBe(line)
})

test("a stack trace keeps the code's frames and the error's properties", () => {
  const own = 'Error: no\n    at f (/code/a.js:1:2)'
  const runtime = '\n    at run (node:async_hooks:6:2)\n    at serve (/fnd/worker.js:3:4)'
  const rest = ' {\n  code: 7\n}\n'
  expect(withoutFramesOf('/fnd/worker.js', own + runtime + rest)).toBe(own + rest)
})

test('the frame of an anonymous default export is named as in the code', () => {
  expect(nameDefaultFrames('Error: starDefault (7)\n    at async starDefault (a.js:1:2)')).toBe(
    'Error: starDefault (7)\n    at async default (a.js:1:2)',
  )
})

test("a web service's output loses fnd's frames and nothing else", () => {
  const filter = (line: string) => withoutPreloadFrames(Buffer.from(line))?.toString()
  const frame = '    at <anonymous> (/my data/commands/fnd-preload.js:3:4)'
  const own = '    at größe (/fn/commands/preload.js:1:2)'
  const json = (...lines: string[]) => JSON.stringify({ stack: lines.join('\n'), code: 7 })
  expect(filter(frame)).toBeUndefined()
  expect(filter(`${frame} {`)).toBe(' {')
  expect(filter(`${own}\n${frame}\n${own}`)).toBe(`${own}\n${own}`)
  expect(filter(own)).toBe(own)
  expect(filter(json('Error: no', frame, own, frame))).toBe(json('Error: no', own))
})

test('a call that died is explained, unless its exception does that', () => {
  const error = new FndError('function-died').message
  expect(failureText({ error })).toBe(`${error}: the process exited or closed the connection`)
  expect(failureText({ error, exception: 'Error: no' })).toBe(`${error}: Error: no`)
})
