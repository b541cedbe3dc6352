import { expect, test } from 'bun:test'
import { type Harness, openApi } from '../harness.ts'

async function withFirstTrigger(api: Harness) {
  const app_id = (await api.call('POST', '/v2/apps', { name: 'shop' })).body.id
  const create = async (name: string, methods: readonly string[]) => {
    const fn_id = (await api.call('POST', '/v2/fns', { app_id, name, image: name })).body.id
    const fields = {
      name,
      type: 'http',
      source: '/items',
      annotations: { 'fnd.io/methods': methods },
    }
    return api.call('POST', '/v2/triggers', { app_id, fn_id, ...fields })
  }
  await create('list', ['GET'])
  return create
}

test('API v1 shows a shared source as one route, that of the oldest trigger', async () => {
  await using api = await openApi()
  const create = await withFirstTrigger(api)
  expect((await create('add', ['POST'])).body).toMatchObject({ type: 'http', source: '/items' })
  expect((await create('both', ['PUT', 'POST'])).status).toBe(409)
  const routes = async () => (await api.call('GET', '/v1/apps/shop/routes')).body.routes
  expect(await routes()).toMatchObject([{ path: '/items', image: 'list' }])
  expect((await api.call('GET', '/v1/apps/shop/routes/items')).body.route.image).toBe('list')
  await api.call('DELETE', '/v1/apps/shop/routes/items')
  expect(await routes()).toMatchObject([{ path: '/items', image: 'add' }])
})
