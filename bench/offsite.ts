/** Off-site backups beside restic, with one store. The argument is the volume's size in MB. */

import { randomBytes } from 'node:crypto'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { Workspace } from '../test/deploy/workspace.ts'
import { Fnd, rssBytes } from '../test/e2e/fnd.ts'
import { condaProgram } from '../test/system/conda.ts'
import { credentials, S3Store } from '../test/system/offsite/store.ts'
import { until } from '../test/until.ts'
import { printFigures, quantile } from './figures.ts'

const volumeMb = Number(process.argv[2] ?? 2000)
const rows = volumeMb * 1000
const server = `
  const db = new (require('bun:sqlite').Database)('data/app.db')
  db.run('CREATE TABLE IF NOT EXISTS t (v)')
  const update = db.query('UPDATE t SET v = randomblob(1000) WHERE rowid = ?')
  const actions = {
    fill: () => db.run('WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${rows}) ' +
      'INSERT INTO t SELECT randomblob(1000) FROM n'),
    change: db.transaction(() => {
      for (let i = 0; i < 1000; i++) update.run(1 + Math.floor(Math.random() * ${rows}))
    }),
    async keys(count) {
      const key = () => [crypto.randomUUID(), require('crypto').randomBytes(750).toString('base64')]
      for (let left = count; left > 0; left -= 500) {
        await Bun.redis.send('MSET', Array.from({ length: Math.min(left, 500) }, key).flat())
      }
    },
    last: () => db.query('SELECT max(rowid) FROM t').values(),
  }
  require('http').createServer(async (request, response) => {
    const [, name, argument] = request.url.split('/')
    response.end(String(await actions[name]?.(argument)))
  }).listen(process.env.PORT)`

await using store = await S3Store.start()
await using node = await Fnd.start()
using user = new Workspace(node, {
  'web/server.js': server,
  'web/Procfile': 'web: bun server.js',
  'hello.ts': 'export default () => "Hello"',
})
const bucket = `s3://bucket/fnd --endpoint ${store.directUrl} --key-file backup.key`
const resticProgram = await condaProgram('restic')

async function restic(...args: string[]): Promise<void> {
  const env = { ...credentials, RESTIC_PASSWORD: 'bench', HOME: user.dir }
  await $`${resticProgram} -r s3:${store.directUrl}/bucket/restic ${args}`.env(env).quiet()
}

async function call(path: string): Promise<void> {
  const response = await fetch(`${node.url}/t/shop/${path}`)
  const text = await response.text()
  if (!response.ok) throw new Error(text)
}

async function queueCalls(count: number): Promise<void> {
  const send = async () => {
    const response = await fetch(`${node.url}/t/shop/hello`, {
      method: 'POST',
      headers: { 'fn-invoke-type': 'detached', 'fnd-delay': '1h' },
      body: randomBytes(750).toString('base64'),
    })
    const text = await response.text()
    if (response.status !== 202) throw new Error(text)
  }
  for (let left = count; left > 0; left -= 50)
    await Promise.all(Array.from({ length: Math.min(left, 50) }, send))
}

/** A client calls another function meanwhile. */
async function measure(work: () => Promise<unknown>) {
  const startMs = performance.now()
  const running = work()
  const latencies: number[] = []
  let peakMb = 0
  for (; Bun.peek.status(running) === 'pending'; await Bun.sleep(10)) {
    const sentMs = performance.now()
    await call('hello')
    latencies.push(performance.now() - sentMs)
    peakMb = Math.max(peakMb, rssBytes(node.pid) / 2 ** 20)
  }
  await running
  return { seconds: (performance.now() - startMs) / 1000, p99: quantile(latencies, 0.99), peakMb }
}

async function addedMb(prefix: string, work: () => Promise<unknown>): Promise<number> {
  const size = async () => Number.parseInt(await $`du -sb ${store.pathOf(prefix)}`.text(), 10)
  const before = await size()
  await work()
  return ((await size()) - before) / 1e6
}

const save = () => user.ok('offsite run')

await user.ok('deploy hello.ts --app shop')
await user.ok('redis enable shop')
await user.ok('deploy web --app shop --name web --volume data --timeout 300 --memory 4096')
await call('web/fill')
await call('hello')
await user.ok('volumes snapshot shop/web')
const [database = ''] = new Bun.Glob('volumes/*/*/files/data/app.db').scanSync({
  cwd: node.dataDir,
  absolute: true,
})
await restic('init')
const term = await node.metric('fnd_raft_term')

// The timed part.
const calm = await measure(() => Bun.sleep(3000))
const upload = await measure(async () => {
  await user.ok(`offsite enable ${bucket}`, { env: credentials })
  const hasPoint = async () => (await node.api('GET', '/fnd/v1/offsite')).points.length > 0
  while (!(await hasPoint())) await Bun.sleep(200)
})
const resticUpload = await measure(() => restic('backup', database))
await using copy = new Fnd()
const restore = await measure(() =>
  user.ok(`restore ${bucket} --data ${copy.dataDir}`, { env: credentials }),
)
const start = await measure(async () => {
  await copy.start()
  const serves = async () => (await user.get(`${copy.url}/t/shop/web/last`)) === String(rows)
  await until(serves, 'the restored app serves', 300_000)
})
await copy.stop()
const target = join(user.dir, 'restic')
const resticRestore = await measure(() => restic('restore', 'latest', '--target', target))
rmSync(target, { recursive: true })

// The counted part.
await call('web/change')
const changedMb = await addedMb('fnd', save)
const resticChangedMb = await addedMb('restic', () => restic('backup', database))
await queueCalls(10_000)
const queueMb = await addedMb('fnd', save)
await queueCalls(10)
const callsMb = await addedMb('fnd', save)
await call('web/keys/100000')
const redisMb = await addedMb('fnd', save)
const idleMb = await addedMb('fnd', save)
await user.ok('apps create other')
const appMb = await addedMb('fnd', save)
await call('web/keys/10')
const keysMb = await addedMb('fnd', save)

printFigures([
  {
    name: 'first upload',
    value: upload.seconds,
    unit: 's',
    targetMax: Math.floor(2 * resticUpload.seconds),
  },
  { name: 'first upload, restic', value: resticUpload.seconds, unit: 's' },
  {
    name: 'restore',
    value: restore.seconds,
    unit: 's',
    targetMax: Math.floor(2 * resticRestore.seconds),
  },
  { name: 'from then until the app serves', value: start.seconds, unit: 's' },
  { name: 'restore, restic', value: resticRestore.seconds, unit: 's' },
  { name: 'after 1,000 rows', value: changedMb, unit: 'MB', targetMax: volumeMb / 100 },
  { name: 'after 1,000 rows, restic', value: resticChangedMb, unit: 'MB' },
  { name: 'with Redis, idle', value: idleMb, unit: 'MB', targetMax: 0.01 },
  { name: 'with Redis, after a new app', value: appMb, unit: 'MB' },
  { name: '100,000 keys of 1 kB', value: redisMb, unit: 'MB' },
  { name: '10 more keys', value: (100 * keysMb) / redisMb, unit: '%', targetMax: 10 },
  { name: '10,000 delayed calls of 1 kB', value: queueMb, unit: 'MB' },
  { name: '10 more calls', value: (100 * callsMb) / queueMb, unit: '%', targetMax: 10 },
  { name: 'memory before the upload', value: calm.peakMb, unit: 'MiB' },
  { name: 'peak memory in the upload', value: upload.peakMb, unit: 'MiB' },
  { name: 'p99 before the upload', value: calm.p99, unit: 'ms' },
  { name: 'p99 in the upload', value: upload.p99, unit: 'ms' },
  { name: 'p99 in the upload, restic', value: resticUpload.p99, unit: 'ms' },
  { name: 'elections', value: (await node.metric('fnd_raft_term')) - term, unit: '', targetMax: 0 },
])
