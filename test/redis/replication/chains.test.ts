/** How the executor keeps the order of a session that has several batches under way. */
import { expect, test } from 'bun:test'
import { trialWork } from '../../../src/redis/data/work.ts'
import { type ExecutorOptions, openExecutor } from './executor.ts'

const session = 1000
const allWritesLong = { trialWork: { ...trialWork, writtenRows: 0 } }

function openChain(options: ExecutorOptions = {}) {
  const executor = openExecutor(options)
  let previous = 0
  const follow = (lines: (string | string[])[], oldest = 0) => {
    previous = executor.send('a', lines, 1, session, { previous, oldest })
    return previous
  }
  return { ...executor, follow }
}

test.each([
  ['a write', {}],
  ['a long request', allWritesLong],
])('%s logs the earlier answers that its node may lack', (_, options) => {
  const { follow, finish, logged } = openChain(options)
  const [received, awaited] = [follow(['GET k']), follow(['GET k'])]
  finish()
  expect(logged).toEqual([])
  follow(['INCR k'], awaited)
  finish()
  expect([logged.includes(received), logged[0]]).toEqual([false, awaited])
})

test.each([
  ['blocks', ['BLPOP list 0']],
  ['has run in part', ['GET k', 'BLPOP list 0']],
  ['has an answer too long to log', [`ECHO ${'x'.repeat(100_000)}`]],
])('no batch runs behind one that %s', (_, lines) => {
  const { follow, run } = openChain()
  for (const batch of [lines, ['INCR k'], ['INCR k']]) follow(batch)
  expect(run('a', 'EXISTS k')).toEqual([':0\r\n'])
})

test('a transaction does not run without its watch after its client has left', () => {
  const { follow, send, post, run } = openChain()
  follow(['WATCH k'])
  send('a', ['SET k 1'])
  follow([['SET k 2']])
  post({ type: 'leave', session })
  expect(run('a', 'GET k')).toEqual(['$1\r\n1\r\n'])
})

test('no batch runs behind one whose long request a flush has started again', () => {
  const { follow, pass, finish, run } = openChain(allWritesLong)
  run('a', 'SET old 1')
  follow(['DEL old', 'GET k'])
  pass()
  pass({ apps: new Map([['a', '2']]) })
  finish()
  follow(['INCR k'])
  finish()
  expect(run('a', 'EXISTS k')).toEqual([':0\r\n'])
})

/** Takes a second of the test's clock, and so ends the pass. */
const slow = 'PUBLISH slow m'

test('a cut batch goes on without being sent again, and so do those behind it', () => {
  const { follow, send, pass, finish, replies } = openChain()
  const cut = follow(['INCR k', slow, 'INCR k', slow, 'INCR k'])
  const next = follow(['INCR k'])
  pass()
  expect(replies.get(cut)).toHaveLength(2)
  const other = send('a', ['GET k'])
  finish()
  expect(replies.get(cut)).toEqual([1, 0, 2, 0, 3].map(count => `:${count}\r\n`))
  expect(replies.get(next)).toEqual([':4\r\n'])
  // Another connection of the app does not wait for all of it.
  expect(replies.get(other)).toEqual(['$1\r\n2\r\n'])
})

test('the rest of a batch logs the answer to its start', () => {
  const { follow, finish, logged } = openChain()
  const id = follow(['GET k', slow, 'INCR k'])
  finish()
  expect(logged).toEqual([id, id])
})

test.each([
  ['it begins with a command that blocks', {}, ['BLPOP list 0', 'INCR k']],
  ['it begins with a long request', allWritesLong, ['INCR k']],
])('the rest of a batch goes back to its node if %s', (_, options, rest) => {
  const { follow, run } = openChain(options)
  follow([slow, ...rest])
  follow(['INCR k'])
  expect([run('a', 'EXISTS k'), run('a', 'EXISTS k')]).toEqual([[':0\r\n'], [':0\r\n']])
})
