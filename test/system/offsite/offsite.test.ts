/** One node and its bucket, from the first point to a successor. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { WireOffsite } from '../../../src/wire/operations/offsite.ts'
import { Fnd, sharedFnd } from '../../e2e/fnd.ts'
import { shared } from '../../shared.ts'
import { until } from '../../until.ts'
import { Receiver } from '../../webhook/receiver.ts'
import { runSteps, storyMs } from '../story.ts'
import { Site, serverEnv, untilWarns, withLogin } from './site.ts'
import { credentials, S3Store } from './store.ts'

setDefaultTimeout(240_000)

const node = sharedFnd(serverEnv)
const store = shared(await S3Store.start())
let site: Site

beforeAll(async () => {
  site = new Site(node, store)
  site.write({ 'web/library.bin': randomBytes(2e6) })
  await site.deploy()
})

afterAll(() => site[Symbol.dispose]())

function clearFaults(): void {
  store.inject = undefined
}

async function uploadedBy(work: () => Promise<unknown>): Promise<number> {
  const before = store.uploadedBytes
  await work()
  await site.save()
  return store.uploadedBytes - before
}

/** Only the volume has pieces of the full size. */
function objectsOfVolume(): string[] {
  const isFull = (name: string) => statSync(store.pathOf(`prefix/objects/${name}`)).size > 4e6
  return store.list('prefix/objects').filter(isFull)
}

/** Enable tests the bucket, and creates the key file. */
async function enableBackups(): Promise<void> {
  const enable = `offsite enable ${site.bucket}`
  const env = { ...credentials, AWS_SECRET_ACCESS_KEY: 'wrong' }
  expect(await site.fails(enable)).toMatch(/^2 .*AWS_ACCESS_KEY_ID/s)
  expect(await site.fails(`${enable} --every 1s`, withLogin)).toMatch(/^2 .*--every/)
  expect(await site.fails(enable, { env })).toContain('check the credentials')
  expect(await site.fails(enable.replace('bucket', 'other'), withLogin)).toContain('NoSuchBucket')
  expect(await site.fails(enable.replace(store.url, node.url), withLogin)).toContain('endpoint')
  store.inject = line => (/^DELETE/.test(line) ? { status: 403, code: 'AccessDenied' } : undefined)
  expect(await site.fails(enable, withLogin)).toContain('cannot delete')
  expect(await site.fails('offsite run')).toContain('not enabled')

  store.inject = undefined
  const { code, stderr } = await site.run(enable, withLogin)
  expect(`${code} ${stderr}`).toMatch(/^0 .*nothing can be restored without/s)
  expect(statSync(join(site.dir, 'backup.key')).mode & 0o777).toBe(0o600)
  await until(
    async () => (await node.metric('fnd_offsite_timestamp_seconds')) > 0,
    'the first point is made',
    60_000,
  )
}

/** A point uploads only what has changed, and --at restores an earlier one. */
async function uploadOnlyChanges(): Promise<void> {
  const first = await site.change('PLAIN-WORD', 9e6)
  const time = (await site.save()).points[0]?.created_at
  expect(await uploadedBy(() => site.change('second'))).toBeLessThan(300_000)
  site.write({ 'web/new.js': '' })
  expect(await uploadedBy(() => site.ok('deploy web --app shop --name web'))).toBeLessThan(300_000)
  await site.ok('rotate secrets-key')
  await until(async () => (await uploadedBy(async () => {})) === 0, 'nothing is uploaded', 60_000)

  await using copy = await site.restore(`--at ${time}`)
  expect(await site.summaryOn(copy)).toBe(first)
  expect(await site.fails(`restore ${site.bucket} --check --at 2001-01-01`, withLogin)).toContain(
    `${time}`,
  )
}

/** A change of only Redis, the queue, a volume or the config makes a point. */
async function saveEachKindOfChange(): Promise<void> {
  site.write({ 'job.ts': 'export default () => ""', note: 'text' })
  await site.ok('deploy job.ts --app shop')
  await site.save()
  expect(await uploadedBy(() => site.get('/t/shop/web/', { method: 'PUT' }))).toBeGreaterThan(0)
  for (const line of [
    'call shop/job --async --delay 1h',
    'volumes cp note shop/web:data/note',
    'apps create another',
  ]) {
    expect(await uploadedBy(() => site.ok(line)), line).toBeGreaterThan(0)
  }
}

/** Neither the bucket nor any output reveals a secret. */
async function expectNoSecrets(): Promise<void> {
  const key = readFileSync(join(site.dir, 'backup.key'), 'utf8').trim().slice(-64)
  const paths = new Bun.Glob('**').scanSync({ cwd: store.dir, absolute: true })
  const stored = Array.from(paths, path => path + readFileSync(path, 'latin1')).join()
  const shown = [
    await site.ok('offsite'),
    await site.ok('offsite --json'),
    await site.ok('audit --json'),
    node.logText(),
  ].join()
  const secrets = [key, credentials.AWS_SECRET_ACCESS_KEY, node.token, 'PLAIN-WORD']
  expect(secrets.filter(secret => (stored + shown).includes(secret))).toEqual([])
}

/** A wrong key or prefix is named, and changes nothing. */
async function refuseWrongKey(): Promise<void> {
  const wrong = site.bucket.replace('backup.key', 'other.key')
  expect(await site.fails(`offsite enable ${wrong}`, withLogin)).toContain('opens no backup')
  expect(existsSync(join(site.dir, 'other.key'))).toBe(false)
  site.write({ 'other.key': `fnd-offsite-key-${'ab'.repeat(32)}` })
  for (const line of [`offsite enable ${wrong} --take-over`, `restore ${wrong} --data copy`]) {
    expect(await site.fails(line, withLogin)).toContain('the key does not decrypt')
  }
  const elsewhere = `restore ${site.bucket.replace('prefix', 'pre')} --data copy`
  expect(await site.fails(elsewhere, withLogin)).toContain('has no backup point')
  expect(existsSync(join(site.dir, 'copy'))).toBe(false)
}

/** 503s, lost responses and a timeout are retried. */
async function retryRequests(): Promise<void> {
  await site.change('retried')
  const seen = new Set<string>()
  store.inject = line => {
    if (seen.has(line)) return undefined
    seen.add(line)
    if (/^PUT .*points/.test(line)) return 'hang'
    return seen.size % 2 === 0 ? 'reset' : { status: 503, code: 'SlowDown' }
  }
  expect(await site.run('offsite run')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('uploading: '),
  })
  await site.ok(`restore ${site.bucket} --check`, withLogin)
}

/** Requests are signed with the store's time if the clocks differ. */
async function skewClock(): Promise<void> {
  store.inject = (_, { headers }) => {
    const now = new Date(Date.now() - 600_000)
    const time = `${headers['x-amz-date']}`.replace(/(....)(..)(..T..)(..)/, '$1-$2-$3:$4:')
    if (Math.abs(Date.parse(time) - now.getTime()) < 120_000) return undefined
    return { status: 403, code: 'RequestTimeTooSkewed', date: now.toUTCString() }
  }
  expect(await uploadedBy(() => site.change('skewed'))).toBeGreaterThan(0)
}

test('a list has all its pages, also under a prefix that needs escaping', async () => {
  await using store = await S3Store.start()
  const prefix = "a b+c&d'é"
  mkdirSync(store.pathOf(`${prefix}/objects`), { recursive: true })
  for (let at = 0; at < 1100; at++) writeFileSync(store.pathOf(`${prefix}/objects/${at}`), '')
  const bucket = store.client(prefix)
  await bucket.put('objects/last', new Uint8Array(3))
  const sizes = await bucket.list('objects/')
  expect([sizes.size, sizes.get('objects/last')]).toEqual([1101, 3])
  expect(store.requests.join()).toContain('continuation-token')
})

/** A lasting refusal is a warning, and adds no point. */
async function refuseRequests(pattern: RegExp, code: string, advice: string): Promise<void> {
  const points = store.list('prefix/points')
  store.inject = line => (pattern.test(line) ? { status: 403, code } : undefined)
  await site.change(code)
  expect(await site.fails('offsite run')).toContain(advice)
  expect(await site.ok('offsite')).toMatch(new RegExp(`last error .*${code}`))
  await untilWarns(node, 'offsite-failing')
  expect(store.list('prefix/points')).toEqual(points)
  store.inject = undefined
  await site.save()
  await untilWarns(node)
}

const refuseCredentials = () => refuseRequests(/./, 'InvalidAccessKeyId', 'check the credentials')
const refuseUploads = () => refuseRequests(/^PUT/, 'QuotaExceeded', 'the bucket is full')

/** A changed and a missing object are named, and the next run repairs them. */
async function repairObjects(): Promise<void> {
  const names = objectsOfVolume()
  const [changed = '', missing = ''] = names.map(name => `objects/${name}`)
  const bucket = store.client('prefix')
  await bucket.put(changed, readFileSync(store.pathOf(`prefix/${changed}`)).fill(0, 100, 132))
  for (const flags of ['--data copy', '--check']) {
    expect(await site.fails(`restore ${site.bucket} ${flags}`, withLogin)).toContain(
      `${names[0]} in s3://bucket/prefix is damaged`,
    )
  }
  expect(existsSync(join(site.dir, 'copy'))).toBe(false)
  await bucket.delete(missing)
  expect((await site.fails('offsite verify')).match(/(?<=objects\/)\S+/g)?.toSorted()).toEqual(
    names,
  )
  await untilWarns(node, 'offsite-damaged')
  const { points, saved_at: savedAt }: WireOffsite = await site.json('offsite')
  expect(points[0]?.is_damaged).toBe(true)
  const intactAt = points.find(point => !point.is_damaged)?.created_at
  expect(savedAt).toBe(intactAt ?? null)
  await site.save()
  await site.ok('offsite verify')
  await untilWarns(node)
}

/** After a kill at any step, the points are intact and the upload goes on. */
async function killAtEachStep(): Promise<void> {
  const makePoint = async () => {
    await node.api('POST', '/v2/apps', { name: `a${randomBytes(6).toHex()}` })
    await (await node.request('POST', '/fnd/v1/offsite/run')).text()
  }
  await site.change('killed', 5e6)
  const before = store.uploadedBytes
  for (const step of [/^PUT .*points/, /^PUT .*objects/, /^DELETE .*points/, /^DELETE .*objects/]) {
    const killed = store.hold(step).then(async release => {
      await node.stop('SIGKILL')
      return release
    })
    while (store.inject !== undefined) await makePoint().catch(() => undefined)
    const release = await killed
    await node.start()
    await site.summaryOn(node)
    await site.ok('offsite verify')
    await site.save()
    // The request of the dead node arrives only now.
    release()
    await site.save()
  }
  expect(store.uploadedBytes - before).toBeLessThan(8e6)
  const { points } = await site.json('offsite verify')
  expect(points.length).toBeLessThanOrEqual(12 + 12)
}

/** One app is restored from the bucket. */
async function restoreOneApp(): Promise<void> {
  const saved = await site.change('saved')
  const time = (await site.save()).points[0]?.created_at
  await site.change('mistake')
  await site.ok(`restore ${site.bucket} --at ${time} --app shop --yes`, withLogin)
  expect(await site.summaryOn(node)).toBe(saved)
}

/** The restore of a deleted app points to --at, and reads no other app's volume. */
async function restoreDeletedApp(): Promise<void> {
  await site.ok('deploy job.ts --app small')
  const time = (await site.save()).points[0]?.created_at
  await site.ok('apps rm small --recursive --yes')
  await site.save()
  const restore = `restore ${site.bucket} --app small`
  expect(await site.fails(restore, withLogin)).toContain('an earlier point with --at')
  const ofVolume = objectsOfVolume()
  expect(ofVolume).not.toEqual([])
  store.inject = line =>
    ofVolume.some(name => line.includes(name)) ? { status: 404, code: 'NoSuchKey' } : undefined
  await site.ok(`${restore} --at ${time}`, withLogin)
  expect(await site.fails(`restore ${site.bucket} --app shop --yes`, withLogin)).toContain(
    'missing',
  )
  await site.summaryOn(node)
}

/** A second cluster is refused the prefix. */
async function refuseSecondCluster(): Promise<void> {
  await using server = await Fnd.start(serverEnv)
  const refusal = await site.fails(`offsite enable ${site.bucket}`, { ...withLogin, server })
  expect(refusal).toContain('--take-over')
}

/** A restored cluster only reads until it is enabled, and then takes over. */
async function takeOverBucket(): Promise<void> {
  const last = await site.change('last')
  await site.save()
  store.requests.length = 0
  await using server = await site.restore()
  expect(await site.summaryOn(server)).toBe(last)
  await untilWarns(server, 'offsite-suspended')
  expect(await site.fails('offsite run', { server })).toContain('fnd offsite enable')
  expect(store.requests.filter(line => !line.startsWith('GET'))).toEqual([])

  await site.ok(`offsite enable ${site.bucket} --every 5s`, { ...withLogin, server })
  const { points } = await site.json('offsite run', { server })
  expect(await site.fails('offsite run')).toMatch(/was replaced.*has taken over/)
  await using receiver = new Receiver()
  await site.ok(`webhook set ${receiver.url}`)
  await site.ok('apps create later', { server })
  const hasNewPoint = async () =>
    (await server.api('GET', '/fnd/v1/offsite')).points[0].name !== points[0].name
  await until(hasNewPoint, 'the schedule makes a point', 60_000)

  await site.ok('offsite disable', { server })
  expect(await site.json('offsite', { server })).toMatchObject({ is_enabled: false })
  await site.ok(`restore ${site.bucket} --check`, withLogin)
  await until(() => receiver.events.includes('+offsite-failing'), 'the webhook is told', 120_000)
}

test(
  'a bucket gets points through faults and damage, until a successor takes over',
  async () => {
    await runSteps(
      [
        enableBackups,
        uploadOnlyChanges,
        saveEachKindOfChange,
        expectNoSecrets,
        refuseWrongKey,
        retryRequests,
        skewClock,
        refuseCredentials,
        refuseUploads,
        repairObjects,
        killAtEachStep,
        restoreOneApp,
        restoreDeletedApp,
        refuseSecondCluster,
        takeOverBucket,
      ],
      { afterEach: clearFaults },
    )
  },
  storyMs,
)
