/** One app's damaged rows cost no list, and nothing of another app. */
import { Database } from 'bun:sqlite'
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { until } from '../../until.ts'
import { samples } from './routes.ts'
import { createSampleApps } from './sample-apps.ts'
import { openServer } from './server.ts'

test('every read of another app or of all apps works, and has no damaged value', async () => {
  await using stack = new AsyncDisposableStack()
  const server = stack.adopt(await openServer(), one => one.close())
  const { send } = await createSampleApps(server)
  const reads = samples.filter(([line]) => /^GET (?!\/fnd\/v1\/backup|\/tasks)/.test(line))
  const readAll = async () => {
    const seen: string[] = []
    for (const sample of reads) {
      const { status, text } = await send(sample, server.root, 'shop')
      seen.push(`${sample[0]}: ${status} ${text.includes('WRONG')}`)
    }
    return seen
  }
  const before = await readAll()
  using db = new Database(join(server.dataDir, 'store/state.db'))
  const damage = `UPDATE apps SET config = '{"KEY":"WRONG"}' WHERE name = 'rival';
    UPDATE fns SET config = '{"KEY":"WRONG"}'
    WHERE name = 'f' AND app_id = (SELECT id FROM apps WHERE name = 'rival')`
  await until(() => Promise.try(() => db.run(damage)).catch(() => false), 'the file is not locked')
  expect(await readAll()).toEqual(before)

  const { body, headers } = await server.send(server.root, 'GET /v2/apps')
  expect([body.items.length, headers.get('fnd-data-damaged')]).toEqual([1, '1'])
  const named = await server.send(server.root, 'GET /v2/apps?name=rival')
  expect([named.status, named.text]).toEqual([503, expect.stringContaining('app rival')])
}, 120_000)
