import { expect, test } from 'bun:test'
import { buffer, text } from 'node:stream/consumers'
import { entryOfBytes, packTar, readTar } from '../../src/base/streams/tar.ts'

const block = Buffer.alloc(2 ** 16, 'x')
const sample = await buffer(
  packTar([
    { header: { name: 'dir', type: 'directory' } },
    entryOfBytes({ name: 'empty' }, ''),
    entryOfBytes({ name: 'large' }, Buffer.alloc(300_000, 'x')),
    { header: { name: 'link', type: 'symlink', linkname: 'last' } },
    entryOfBytes({ name: 'last' }, 'é'),
  ]),
)

function* pieces(bytes: Buffer, size: number) {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size)
}

async function read(chunks: Iterable<Buffer>, skipped = '') {
  const lengths: Record<string, number> = {}
  for await (const { header, content } of readTar(chunks)) {
    // A failure can arrive before the reader has begun.
    await Bun.sleep(1)
    if (header.name !== skipped) lengths[header.name] = (await text(content)).length
  }
  return lengths
}

test.each([100, 512, 70_000, 10 ** 6])(
  'entries are read or skipped in chunks of %d',
  async size => {
    const small = { dir: 0, empty: 0, link: 0, last: 1 }
    expect(await read(pieces(sample, size))).toEqual({ ...small, large: 300_000 })
    expect(await read(pieces(sample, size), 'large')).toEqual(small)
  },
)

test.each([100, 2000, 200_000])('an archive that stops after %d bytes fails', async length => {
  const start = sample.subarray(0, length)
  function* failing() {
    yield start
    throw new Error('connection lost')
  }
  for (const skipped of ['', 'large']) {
    await expect(read([start], skipped)).rejects.toThrow('Unexpected end of data')
    await expect(read(failing(), skipped)).rejects.toThrow('connection lost')
  }
})

test('content that fails, or that has another size, fails the archive', async () => {
  const pack = (size: number, content: () => Iterable<Buffer>) =>
    buffer(packTar([{ header: { name: 'a', size }, content }]))
  for (const size of [1, 2 ** 17])
    await expect(pack(size, () => [block])).rejects.toThrow('Size mismatch')
  function* failing() {
    yield block
    throw new Error('wrong hash')
  }
  await expect(pack(block.length, failing)).rejects.toThrow('wrong hash')
})

test('a reader that pauses holds the source back, and one that leaves closes it', async () => {
  const closed = Promise.withResolvers()
  function* content() {
    let count = 0
    try {
      for (; count < 1000; count++) yield block
    } finally {
      closed.resolve(count)
    }
  }
  const header = { name: 'a', size: 1000 * block.length }
  for await (const _ of readTar(packTar([{ header, content }]))) {
    await Bun.sleep(20)
    break
  }
  expect(await closed.promise).toBeLessThan(10)
})

test('going on after a part of some content throws instead of hanging', async () => {
  const skim = async () => {
    for await (const { content } of readTar(pieces(sample, 512)))
      for await (const _ of content) break
  }
  await expect(skim()).rejects.toThrow('read to its end')
})
