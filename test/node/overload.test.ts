/** How a whole node applies its budget of buffers, and goes on during a large deploy. */
import { afterEach, expect, spyOn, test } from 'bun:test'
import { connect, type Socket } from 'node:net'
import { buffers, Claim } from '../../src/base/buffers.ts'
import { serverOfFile, tarOf } from '../api/access/server.ts'
import { until } from '../until.ts'

const fnd = await serverOfFile()
const { hash, image, bytes } = await tarOf('hello')
await fnd.ok(`PUT /fnd/v1/bundles/${hash}`, bytes)

const sockets: Socket[] = []
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy()
})

function projectOf(name: string, count: number) {
  const functions = Array.from({ length: count }, (_, at) => ({ name: `f${at}`, image }))
  return { name, check: false, functions }
}

/** Returns the ids of the app and its function. */
async function deploy(name: string): Promise<{ app_id: string; id: string }> {
  return (await fnd.ok('POST /fnd/v1/projects', projectOf(name, 1))).functions[0].fn
}

const queued = { 'fn-invoke-type': 'detached', 'fnd-delay': '1d' }

/** Sends a request's head and the start of its body, and then stalls. */
function stall(path: string, lines: string, start: string): void {
  const socket = connect(Number(new URL(fnd.url).port), '127.0.0.1').on('error', () => {})
  const own = `authorization: Bearer ${fnd.root}\r\nfn-invoke-type: detached\r\n${lines}\r\n`
  socket.write(`POST ${path} HTTP/1.1\r\nhost: x\r\n${own}\r\n${start}`)
  sockets.push(socket)
}

test('an app whose share is spent gets 503 for uploads, and for nothing else', async () => {
  const [crowded, other] = [await deploy('crowded'), await deploy('other')]
  const post = (id: string, length: number) =>
    fnd.send(fnd.root, `POST /invoke/${id}`, new Uint8Array(length), queued)
  const claim = new Claim(undefined, crowded.app_id)
  claim.resize(Math.floor(buffers.appBytesMax * 0.9))
  try {
    const { status, body, headers } = await post(crowded.id, 5000)
    expect([status, body.code, headers.get('retry-after')]).toEqual([503, 'buffers-full', '5'])
    expect((await post(crowded.id, 100)).status).toBe(202)
    expect((await post(other.id, 5000)).status).toBe(202)
  } finally {
    claim.resize(0)
  }
  expect((await post(crowded.id, 5000)).status).toBe(202)
})

test('hundreds of stalled uploads do not hold up another queued upload', async () => {
  const { id, app_id } = await deploy('photos')
  const start = 'x'.repeat(5000)
  for (let count = 0; count < 300; count++) stall(`/invoke/${id}`, 'content-length: 100000', start)
  await until(() => buffers.bytesOf(app_id) === 300 * start.length)
  const sent = await fnd.send(fnd.root, `POST /invoke/${id}`, new Uint8Array(200_000), queued)
  expect(sent.status).toBe(202)
})

test.each(['', '/batch'])('what /invoke/ID%s has collected of a body is charged', async path => {
  const { id, app_id } = await deploy(`collects${path.length}`)
  const chunk = `${(20_000).toString(16)}\r\n${'x'.repeat(20_000)}\r\n`
  stall(`/invoke/${id}${path}`, 'transfer-encoding: chunked', chunk)
  await until(() => buffers.bytesOf(app_id) === 20_000)
  sockets[0]?.write(chunk)
  await until(() => buffers.bytesOf(app_id) === 40_000)
  sockets[0]?.destroy()
  await until(() => buffers.bytesOf(app_id) === 0)
})

test("the node fits the budget into the host's free memory", async () => {
  using fitInto = spyOn(buffers, 'fitInto')
  const { id } = await deploy('measured')
  await fnd.ok(`POST /invoke/${id}`)
  await until(() => fitInto.mock.calls.length > 0)
  expect(fitInto.mock.calls[0]?.[0]).toBeGreaterThan(2 ** 20)
})

test('a large deploy yields between its steps, and a small one does not', async () => {
  using sleep = spyOn(Bun, 'sleep')
  const yieldsOf = async (name: string, count: number) => {
    sleep.mockClear()
    await fnd.ok('POST /fnd/v1/projects', projectOf(name, count))
    return sleep.mock.calls.filter(([ms]) => ms === 1).length
  }
  expect(await yieldsOf('small', 3)).toBe(0)
  expect(await yieldsOf('large', 30)).toBeGreaterThanOrEqual(12)
})

test('a deploy of too many functions is refused', async () => {
  const { status, body } = await fnd.send(
    fnd.root,
    'POST /fnd/v1/projects',
    projectOf('huge', 1501),
  )
  expect([status, body.message]).toEqual([400, expect.stringContaining('at most 1500 functions')])
})
