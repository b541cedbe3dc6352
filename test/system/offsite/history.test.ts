/** Which points are kept and chosen while a volume is broken. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import type { WireOffsite } from '../../../src/wire/operations/offsite.ts'
import { sharedFnd } from '../../e2e/fnd.ts'
import { shared } from '../../shared.ts'
import { runSteps, storyMs } from '../story.ts'
import { Site, serverEnv, untilWarns, withLogin } from './site.ts'
import { S3Store } from './store.ts'
import { liveThroughWeek } from './week.ts'

setDefaultTimeout(400_000)

const node = sharedFnd(serverEnv)
const store = shared(await S3Store.start())
let site: Site
let summaries: string[]

beforeAll(async () => {
  site = new Site(node, store)
  await site.deploy()
  summaries = await liveThroughWeek(site)
})

afterAll(() => site[Symbol.dispose]())

async function shopAt(flags: string, server = node): Promise<string> {
  const line = `restore ${site.bucket} --app shop --as old --yes ${flags}`.trim()
  const { code, stderr } = await site.run(line, { ...withLogin, server })
  expect(code, stderr).toBe(0)
  expect(stderr).not.toContain('warning')
  await site.ok('start old', { server })
  const summary = await site.get(`${server.url}/t/old/web/`)
  await site.ok('apps rm old --recursive --yes', { server })
  return summary
}

/** The healthy app has its history, and hears nothing of the other's volume. */
async function restoreHealthyApp(): Promise<void> {
  expect(await shopAt('')).toBe(summaries[6] ?? '')
  for (const days of [1, 6]) expect(await shopAt(`--at ${days}d`)).toBe(summaries[6 - days] ?? '')
}

/** Attempts to complete the backup add no copies of a point. */
async function retryBackup(): Promise<void> {
  await site.ok(`offsite enable ${site.bucket}`, withLogin)
  const attempt = async (): Promise<WireOffsite['points']> => {
    expect(await site.fails('offsite run')).toMatch(/^8 .*volume tool\/tool/s)
    return (await site.json('offsite')).points
  }
  const points = await attempt()
  expect(points[0]).toMatchObject({ is_complete: false, incomplete_apps: ['tool'] })
  expect(await attempt()).toEqual(points)
  expect(await site.ok('offsite')).toContain('incomplete for tool, manual')
}

/** A cluster from an older point prunes no newer one until the release. */
async function continueFromOlderPoint(): Promise<void> {
  const { points: original }: WireOffsite = await site.json('offsite')
  await node.stop()
  await using server = await site.restore('--at 2d')
  expect(await site.summaryOn(server)).toBe(summaries[4] ?? '')
  expect(await site.get(`${server.url}/t/tool/tool`)).toBe('saved')
  await site.ok(`offsite enable ${site.bucket}`, { ...withLogin, server })
  for (let count = 0; count < 13; count++) {
    await server.api('POST', '/v2/apps', { name: `app${count}` })
    await (await server.request('POST', '/fnd/v1/offsite/run')).text()
  }
  const { points }: WireOffsite = await site.json('offsite', { server })
  const cutoff = new Date(Date.now() - 2 * 86_400_000).toISOString()
  const newer = original.filter(point => point.created_at > cutoff)
  expect(points.filter(point => point.is_protected).map(({ name }) => name)).toEqual(
    newer.map(({ name }) => name),
  )
  await untilWarns(server, 'offsite-newer-data')
  expect(await shopAt(`--at ${newer[0]?.created_at}`, server)).toBe(summaries[6] ?? '')

  const released: WireOffsite = await site.json('offsite release --yes', { server })
  expect(released.points.filter(point => point.is_protected)).toEqual([])
  await untilWarns(server)
}

test(
  'the points of a week with a broken volume are restored and kept',
  async () => {
    await runSteps([restoreHealthyApp, retryBackup, continueFromOlderPoint])
  },
  storyMs,
)
