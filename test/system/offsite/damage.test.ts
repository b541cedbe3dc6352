/** A damaged object costs only what needs it. */
import { afterEach, expect, setDefaultTimeout, test } from 'bun:test'
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { objectsOf, type Point } from '../../../src/offsite/bucket/repository.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { shareSetup } from '../shared-setup.ts'
import { runSteps, storyMs } from '../story.ts'
import { Site, serverEnv, withLogin } from './site.ts'
import { S3Store } from './store.ts'

setDefaultTimeout(240_000)

let node: Fnd
let store: S3Store
let site: Site
let older: { time: string; summary: string; point: Point }
let newest: typeof older

async function savePoint(word: string): Promise<typeof older> {
  const summary = await site.change(word)
  await site.ok('call other/job --async --delay 1h')
  const [{ name = '', created_at: time = '' } = {}] = (await site.save()).points
  const point = await site.repository.readPoint(name)
  if (typeof point === 'string') throw new Error(`the point is ${point}`)
  return { time, summary, point }
}

const setup = shareSetup(async resources => {
  store = resources.use(await S3Store.start())
  node = resources.use(await Fnd.start(serverEnv))
  site = resources.use(new Site(node, store))
  await site.deploy()
  site.write({ 'job.ts': 'export default () => "job"' })
  await site.ok('deploy job.ts --app other')
  await site.ok(`offsite enable ${site.bucket}`, withLogin)
  older = await savePoint('older')
  newest = await savePoint('newest')
})

afterEach(() => {
  store.inject = undefined
})

/** Loses an object of such a file; if possible, one that the older point does not have. */
function lose(pattern: RegExp): string {
  const { head, objects } = newest.point
  const names = head.files
    .filter(({ path }) => pattern.test(path))
    .flatMap(({ sha256 }) => objects[sha256]?.map(({ name }) => name) ?? [])
  const shared = objectsOf(older.point).map(({ name }) => name)
  const lost = names.findLast(name => !shared.includes(name)) ?? names[0] ?? ''
  store.inject = line => (line.includes(lost) ? { status: 404, code: 'NoSuchKey' } : undefined)
  return lost
}

async function restoreRest(lost: string) {
  const server = new Fnd(serverEnv)
  const line = `restore ${site.bucket} --data ${server.dataDir}`
  expect(await site.fails(line, withLogin)).toMatch(new RegExp(`${lost} .*--incomplete`, 's'))
  const { code, stderr } = await site.run(`${line} --incomplete`, withLogin)
  expect(`${code} ${stderr}`).toMatch(new RegExp(`^0 .*${lost} .* is missing`, 's'))
  await server.start()
  return { server, stderr, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() }
}

test('a volume: the advice, word for word, gets it from the point before', async () => {
  await using restored = await restoreRest(lose(/^packs/))
  const { server, stderr } = restored
  expect(stderr).toContain(`newest point that has files of the volume shop/web is of ${older.time}`)
  expect(await site.get(`${server.url}/t/other/job`)).toBe('job')
  const hasProblem = async () =>
    (await server.api('GET', '/fnd/v1/volumes')).items[0].state === 'unavailable'
  await until(hasProblem, 'the volume is not replaced by an empty one', 60_000)
  expect(await site.fails('volumes snapshot shop/web', { server })).toContain(
    'fnd volumes rm shop/web',
  )
  const steps = stderr.match(/(?<=^ {2}fnd ).*/gm) ?? []
  expect(steps).not.toEqual([])
  for (const step of steps) {
    // A terminal would ask instead.
    const line = step.replace('<bucket>', site.bucket) + (step.startsWith('fns') ? '' : ' --yes')
    await site.ok(line, { ...withLogin, server })
  }
  expect(await site.summaryOn(server)).toBe(older.summary)
})

test('the queue: everything else is restored, and new calls are queued', async () => {
  await using restored = await restoreRest(lose(/queue/))
  const { server, stderr } = restored
  expect(stderr).toContain('it lacks all queued calls')
  expect(await site.summaryOn(server)).toBe(newest.summary)
  await site.ok('call other/job --async --delay 1h', { server })
  expect((await site.json('calls', { server })).length).toBe(1)
})

test("code: it costs one function, and not the restore of another function's app", async () => {
  await using restored = await restoreRest(lose(/\.tar$/))
  expect(restored.stderr).toContain('no other point has the code of other/job; deploy it again')
  expect(await site.summaryOn(restored.server)).toBe(newest.summary)
  await site.ok(`restore ${site.bucket} --app shop --as third`, withLogin)
})

test('the rows: nothing can be restored, and the error names the point that can', async () => {
  lose(/state\.db/)
  const refusal = await site.fails(`restore ${site.bucket} --data copy --incomplete`, withLogin)
  expect(refusal).toContain(`--at ${older.time}`)
  expect(refusal).not.toContain('--incomplete')
})

/** The leader finds a changed object on its own, and repairs it. */
async function repairChangedObject(): Promise<void> {
  const { head, objects } = newest.point
  const code = head.files.find(({ path }) => path.endsWith('.tar'))
  const [{ name = '', bytes = 0 } = {}] = objects[code?.sha256 ?? ''] ?? []
  await site.repository.bucket.put(name, new Uint8Array(bytes))
  // The next share begins just before that object, and is a day late.
  const position = Number.parseInt(name.slice('objects/'.length, 16), 16) / 2 ** 32
  await node.stop()
  site.amendReport({ verified: { atMs: Date.now() - 86_400_000, position } })
  await node.start()
  const isRepaired = async () => typeof (await site.repository.read(name)) !== 'string'
  await until(isRepaired, 'the object is uploaded again', 60_000)
  expect(await site.ok('offsite')).toMatch(/verified +a share/)
}

/** A new point keeps the bucket's snapshot if the cluster has lost its own. */
async function keepSnapshotOfBucket(): Promise<void> {
  await site.deployTool()
  await site.save()
  const dir = join(node.dataDir, 'packs')
  const saved = readdirSync(dir)
  await site.tellTool('unsaved')
  await site.ok('volumes snapshot tool/tool')
  await site.tellTool('break')
  for (const name of readdirSync(dir)) if (!saved.includes(name)) rmSync(join(dir, name))
  const summary = await site.change('latest')
  expect(await site.fails('offsite run')).toMatch(/^8 .*the writes to the volume tool\/tool since/s)
  await using server = await site.restore()
  expect(await site.summaryOn(server)).toBe(summary)
  expect(await site.get(`${server.url}/t/tool/tool`)).toBe('saved')
}

/** Redis: all else is restored, and the point with the keys is protected. */
async function restoreWithoutRedis(): Promise<void> {
  await site.ok('apps rm tool --recursive --yes')
  await site.ok('volumes rm tool/tool --yes')
  older = await savePoint('older')
  newest = await savePoint('newest')
  await using restored = await restoreRest(lose(/redis/))
  const { server, stderr } = restored
  expect(stderr).toContain(`the Redis keys of all apps is of ${older.time}`)
  expect(await site.summaryOn(server)).toBe(newest.summary.replace('newest', ''))
  expect((await site.json('calls', { server })).length).toBe(4)
  const refusal = await site.fails(`restore ${site.bucket} --app shop --yes`, withLogin)
  expect(refusal).toMatch(new RegExp(`Redis keys.*nothing was changed.*--at ${older.time}`, 's'))
  await site.ok(`restore ${site.bucket} --app other --as second`, withLogin)

  // The older point has the only copy of the keys, so the successor must not prune it.
  store.inject = undefined
  await site.ok(`offsite enable ${site.bucket}`, { ...withLogin, server })
  const { points } = await site.json('offsite run', { server })
  expect(points).toContainEqual(
    expect.objectContaining({ created_at: older.time, is_protected: true }),
  )
}

test(
  'later points repair damage, and keep what only the bucket has',
  async () => {
    setup.discardAfterTest()
    await runSteps([repairChangedObject, keepSnapshotOfBucket, restoreWithoutRedis])
  },
  storyMs,
)
