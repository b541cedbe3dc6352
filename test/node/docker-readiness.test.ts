import { expect, test } from 'bun:test'
import { openServer } from '../api/access/server.ts'

test('a node without Docker is ready as long as its container services are stopped', async () => {
  const fnd = await openServer()
  await using _ = { [Symbol.asyncDispose]: fnd.close }
  const app = await fnd.ok('POST /v2/apps', { name: 'shop' })
  // The call makes the function known to the pool.
  const readinessWith = async (name: string, annotations: object) => {
    const fn = await fnd.ok('POST /v2/fns', { app_id: app.id, name, image: 'web:1', annotations })
    await fetch(`${fnd.url}/invoke/${fn.id}`, { method: 'POST' })
    return await fnd.send('', 'GET /readyz')
  }
  const stopped = { 'fnd.io/commands': { web: '' }, 'fnd.io/stopped-at': 1 }
  expect((await readinessWith('stopped', stopped)).status).toBe(200)
  expect(await readinessWith('active', {})).toMatchObject({
    status: 503,
    text: expect.stringContaining('the Docker daemon cannot be reached'),
  })
})
