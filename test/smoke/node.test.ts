/** The main uses of one node, through the compiled binary and its command line. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { RedisClient } from 'bun'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'
import { enqueue, waitForResult } from '../e2e/queued.ts'

const fnd = new Fnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
const work = new Workspace(fnd, {
  'hello.ts': "export default (name: string) => 'hello ' + name",
  'shop/package.json': '{ "scripts": { "start": "node server.js" } }',
  'shop/server.js': `require('node:http')
    .createServer((request, response) => response.end('page ' + request.url))
    .listen(process.env.PORT)`,
})

beforeAll(() => fnd.start())
afterAll(async () => {
  work[Symbol.dispose]()
  await fnd[Symbol.asyncDispose]()
})

test('a deployed function responds', async () => {
  const { url } = await work.json('deploy hello.ts --app functions')
  expect(await work.get(url, { method: 'POST', body: 'Ada' })).toBe('hello Ada')
})

test('a deployed web service responds', async () => {
  await work.ok('deploy shop --app web')
  expect(await work.get('/t/web/shop/cart')).toBe('page /cart')
})

test('a queued call runs, and its result is kept', async () => {
  const { url } = await work.json('deploy hello.ts --app jobs')
  const call = await enqueue(url, 'Grace')
  expect((await waitForResult(fnd, call)).state).toBe('done')
  const result = await fnd.request('GET', `/fnd/v1/calls/${call.id}/response`)
  expect(await result.text()).toBe('hello Grace')
})

test('a Redis client reads what it has written', async () => {
  await work.ok('apps create cache')
  await work.ok('redis enable cache')
  const redis = new RedisClient((await work.ok('redis url cache')).trim())
  try {
    await redis.set('cart', '3 apples')
    expect(await redis.get('cart')).toBe('3 apples')
  } finally {
    redis.close()
  }
})
