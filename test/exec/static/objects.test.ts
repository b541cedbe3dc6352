/** What downloads hold in memory while their clients do not read. */
import { expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { Objects } from '../../../src/exec/static/objects.ts'
import { limitBuffers } from '../../buffers.ts'
import { scratchDir } from '../../files.ts'

const dir = scratchDir()

async function store(bytes: number) {
  const content = randomBytes(bytes)
  const file = { hash: '', id: Bun.SHA256.hash(content, 'hex'), bytes }
  const path = join(dir, file.id)
  await Bun.write(path, content)
  const objects = new Objects({
    layout: { object: () => path },
    repair: () => expect.unreachable(),
  })
  return { content, file, objects }
}

test('stalled downloads share a budget, and others still finish', async () => {
  // Optional buffers end at half of an app's share, which is three quarters of the budget.
  using _ = limitBuffers((16 * 2 ** 20) / 0.375)
  const { content, file, objects } = await store(300_000)
  const begin = async () => {
    const reader = ((await objects.open(file)) as ReadableStream<Uint8Array>).getReader()
    return { reader, bytes: (await reader.read()).value?.length ?? 0 }
  }
  const stalled = await Promise.all(Array.from({ length: 200 }, begin))
  const heldBytes = stalled.reduce((sum, { bytes }) => sum + bytes, 0)
  expect(heldBytes).toBeLessThanOrEqual(16 * 2 ** 20 + 200 * 16_384)
  const body = (await objects.open(file)) as ReadableStream<Uint8Array>
  expect(content.equals(await new Response(body).bytes())).toBe(true)
  await Promise.all(stalled.map(({ reader }) => reader.cancel()))
  const last = await begin()
  expect(last.bytes).toBe(file.bytes)
  await last.reader.cancel()
})

test('small files are streamed while too many are being sent', async () => {
  const { file, objects } = await store(256 * 1024)
  // Only the start of an id is its hash, so one file can stand for many.
  const files = Array.from({ length: 330 }, (_, at) => ({ ...file, id: `${file.id}-${at}` }))
  const bodies = await Promise.all(files.map(one => objects.open(one)))
  expect(bodies.filter(body => body instanceof Uint8Array)).toHaveLength(320)
})
