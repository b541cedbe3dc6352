import { expect, test } from 'bun:test'
import { makeSnapshotBeforeJobs } from '../../../src/api/deploy/snapshots.ts'
import { olderImageWarning } from '../../../src/api/releases/version-switch.ts'
import type { DeployMark } from '../../../src/model/deploys/mark.ts'

test('jobs of one deploy wait for the same snapshots, and later ones take none', async () => {
  const events: string[] = []
  const records: DeployMark[] = []
  const snapshotTogether = async (names: string[], reason: string) => {
    await Bun.sleep(5)
    events.push(`${reason} ${names}`)
    return names.map(name => ({ name, snapshot: { number: 4 } }))
  }
  const take = makeSnapshotBeforeJobs({ operations: async () => ({ snapshotTogether }) } as never)
  const state = {
    clusterVersion: () => 11,
    apps: () => [{ id: 'shop', name: 'shop' }],
    openDeploys: () => records,
    volumes: () => ['shop/db', 'shop2/db'].map(name => ({ id: name, name })),
  }
  const readBarrier = { linearize: async () => undefined }
  const proposeMark = async (mark: DeployMark) => ({ ok: records.unshift(mark) > 0 })
  const runJob = async (id: string): Promise<void> => {
    const adminRequest = { deployMark: { id }, proposeMark }
    await take({ state, readBarrier, adminRequest } as never, 'shop', () => undefined)
    events.push(id)
  }
  await Promise.all([runJob('first'), runJob('first')])
  await runJob('first')
  await runJob('second')
  expect(events).toEqual(['deploy shop/db', 'first', 'first', 'first', 'deploy shop/db', 'second'])
})

test('an image with a volume and a public port may be a database, unless fnd built it', () => {
  const warningFor = (more: object) => {
    const annotations = { 'fnd.io/volumes': '"/data"', 'fnd.io/port': '5984', ...more }
    const fnOf = (image: string) => ({ name: 'db', image, annotations }) as never
    return olderImageWarning('shop', fnOf('a:2'), fnOf('a:1'))
  }
  expect(warningFor({})).toContain('to the older image a:1')
  expect(warningFor({ 'fnd-deploy/build': '"abc"' })).toBeUndefined()
})
