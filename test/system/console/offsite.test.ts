/** The cluster's page while a real S3 server takes and refuses backups. */
import { expect, test } from 'bun:test'
import type { WireAuditRecord } from '../../../src/wire/operations/access.ts'
import { Site, withLogin } from '../offsite/site.ts'
import { S3Store } from '../offsite/store.ts'
import { startScene } from './setup.ts'

test('off-site backups are shown as off, complete, failing and repaired', async () => {
  await using store = await S3Store.start()
  await using scene = await startScene({})
  const { node, tab } = scene
  using site = new Site(node, store)
  const card = tab.card('Off-site backups')
  await tab.go('/cluster')
  await tab.sees('Not enabled', card)
  await site.deployTool()
  await site.ok(`offsite enable ${site.bucket}`, withLogin)
  await site.save()
  await tab.revisit()
  await tab.sees('s3://bucket/prefix', card)
  await tab.sees(/^complete/, card)

  store.inject = () => ({ status: 403, code: 'AccessDenied' })
  await site.tellTool('changed')
  await site.fails('offsite run')
  await tab.revisit()
  await tab.sees('Backups are failing', card)
  await tab.sees('AccessDenied', card)

  store.inject = undefined
  await site.save()
  await tab.revisit()
  await card.getByText('Backups are failing').waitFor({ state: 'detached' })
  await tab.go('/access?action=offsite.run')
  await tab.sees('failed (offsite-failed)')
  const records: WireAuditRecord[] = await site.json('audit --action offsite.run')
  expect(records.map(({ summary }) => summary).toReversed()).toEqual(
    ['done', 'failed (offsite-failed)', 'done'].flatMap(outcome => ['started', outcome]),
  )
  expect(tab.problems).toEqual([])
}, 240_000)
