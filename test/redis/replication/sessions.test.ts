import { expect, test } from 'bun:test'
import { openSessions } from './sessions.ts'

test('a command is sent to five leaders at most, unless it blocks', () => {
  const { sent, send, turn, changeLeader } = openSessions()
  const [read, blocked] = [send('a', 'KEYS', '*'), send('a', 'BLPOP', 'list', '0')]
  for (let count = 0; count < 8; count++) {
    turn()
    changeLeader()
  }
  const timesSent = (name: string) => sent.filter(message => message.includes(name)).length
  expect([timesSent('KEYS'), timesSent('BLPOP')]).toEqual([5, 8])
  expect([read, blocked]).toEqual([[[expect.stringMatching(/^-CLUSTERDOWN .* 5 times/)]], []])
})

test("an app's large commands are sent over several turns, and another's passes them", () => {
  const { sent, send, turn } = openSessions()
  for (let count = 0; count < 3; count++) send('a', 'SET', 'k', 'x'.repeat(2 ** 20))
  send('b', 'GETDEL', 'k')
  for (let count = 0; count < 3; count++) turn()
  expect(sent.slice(1).map(message => message.match(/SET|GET/g))).toEqual([
    ['SET', 'GET'],
    ['SET'],
    ['SET'],
  ])
})

test('a session has several batches under way, and gets their replies in order', () => {
  const { connect, turn, batches, answer } = openSessions()
  const { call, replies } = connect()
  for (const line of ['GET k', 'INCR k', 'GET k']) call(line)
  turn()
  const [first = 0, second = 0, third = 0] = batches().map(({ id }) => id)
  expect(batches().map(({ link }) => link?.previous)).toEqual([0, first, second])
  answer(third, 'c')
  answer(second, 'b')
  expect(replies).toEqual([])
  answer(first, 'a')
  answer(first, 'a')
  expect(replies).toEqual([['a'], ['b'], ['c']])
})

test('no batch follows one that has only a part of its call', () => {
  const { connect, turn, batches } = openSessions()
  const { call } = connect()
  call(`SET k ${'x'.repeat(2 ** 20)}`, 'DEL k')
  call('INCR k')
  turn()
  expect(batches().map(({ requests }) => requests.length)).toEqual([1])
})

test('a call that ends early after a long reply ends the calls behind it', () => {
  const { connect, turn, batches, answer } = openSessions()
  const { call, replies } = connect()
  call('KEYS *', 'INCR k')
  call('INCR k')
  turn()
  answer(batches()[0]?.id ?? 0, 'x'.repeat(2 ** 20))
  expect(replies.map(each => each?.length)).toEqual([1, 0])
})

test('answers to a continued batch may come in any order and twice, and nothing is resent', () => {
  const { connect, turn, batches, answerPart } = openSessions()
  const { call, replies } = connect()
  call('INCR a', 'INCR b', 'INCR c')
  turn()
  const { id = 0 } = batches()[0] ?? {}
  answerPart(id, 2, false, 'c')
  answerPart(id, 0, true, 'a')
  answerPart(id, 0, true, 'a')
  turn()
  expect(replies).toEqual([])
  answerPart(id, 1, true, 'b')
  turn()
  expect([replies, batches().length]).toEqual([[['a', 'b', 'c']], 1])
})
