import { expect, test } from 'bun:test'
import { openApi } from './harness.ts'

test('a change that takes a path out of a volume says that its data is kept', async () => {
  await using api = await openApi()
  const volumes = (paths: string) => ({ annotations: { 'fnd.io/volumes': paths } })
  const app = await api.call('POST', '/v2/apps', { name: 'shop' })
  const db = { app_id: app.body.id, name: 'db', image: 'db:1', ...volumes('/data,/uploads') }
  const fn = await api.call('POST', '/v2/fns', db)
  const { headers } = await api.call('PUT', `/v2/fns/${fn.body.id}`, volumes('/data'))
  const notices = decodeURIComponent(headers.get('fnd-notices') ?? '')
  expect(notices).toContain('/uploads of shop/db is no longer mounted, and its data is kept')
  expect(notices).not.toContain('the volume /data')
  expect(notices).toContain('deploy with --volume /data --volume /uploads;')
})
