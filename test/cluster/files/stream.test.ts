import { expect, test } from 'bun:test'
import { inBlocks } from '../../../src/cluster/files/stream.ts'

test('chunks are joined up to the size of a block, and keep their order', async () => {
  async function* chunks() {
    for (const text of ['a', 'bc', '', 'd', 'ef', 'ghijk', 'l']) yield Buffer.from(text)
  }
  const blocks: string[] = []
  for await (const block of inBlocks(chunks(), 4)) blocks.push(Buffer.from(block).toString())
  expect(blocks).toEqual(['abcd', 'ef', 'ghijk', 'l'])
})
