import { expect, test } from 'bun:test'
import { Batcher } from '../../src/queue/batcher.ts'

/** An item's letters are its key. */
function setUp() {
  const due: (() => void)[] = []
  const sent: string[] = []
  const dones: (() => void)[] = []
  const batcher = new Batcher<string>({
    clock: { soon: run => due.push(run) },
    send(items, done) {
      sent.push(items.join(' '))
      dones.push(done)
    },
    bytesOf: () => 0,
    keyOf: item => item.replace(/\d+/, ''),
  })
  const add = (...items: string[]) => {
    for (const item of items) batcher.add(item)
    while (due.length > 0) due.shift()?.()
  }
  const finish = (at: number) => {
    dones[at]?.()
    add()
  }
  return { sent, add, finish }
}

test('an item does not wait for a small batch in flight', () => {
  const { sent, add } = setUp()
  add('1', '2')
  add('3')
  expect(sent).toEqual(['1 2', '3'])
})

test('beside a large batch, items wait until they are several or it has ended', () => {
  const { sent, add, finish } = setUp()
  add(...Array(8).fill('0'))
  for (const item of '1234567') add(item)
  expect(sent.slice(1)).toEqual(['1 2 3 4 5'])
  finish(0)
  expect(sent.slice(1)).toEqual(['1 2 3 4 5', '6 7'])
})

test('a key is in one batch at a time, also if a later batch ends first', () => {
  const { sent, add, finish } = setUp()
  add('a1', 'a2')
  add('b1', 'a3', 'a4')
  finish(1)
  expect(sent).toEqual(['a1 a2', 'b1'])
  finish(0)
  expect(sent).toEqual(['a1 a2', 'b1', 'a3 a4'])
})

test('the batches in flight are bounded', () => {
  const { sent, add, finish } = setUp()
  add(...Array(5000).fill('0'))
  expect(sent.map(batch => batch.split(' ').length)).toEqual(Array(8).fill(256))
  finish(3)
  expect(sent).toHaveLength(9)
})
