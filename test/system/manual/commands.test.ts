/** The manual's commands that delete or replace an app's data while the cluster runs. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { enqueue, stateOf, waitForResult } from '../../e2e/queued.ts'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { runSteps, storyMs } from '../story.ts'
import { Operator } from './operator.ts'
import { Section } from './section.ts'
import { Shop } from './shop.ts'

const operator = await Operator.prepare()
const shop = new Shop(operator)

beforeAll(async () => {
  await operator.startCluster()
  await shop.deploy()
}, 300_000)
afterAll(() => operator[Symbol.asyncDispose]())

const paymentEntry = 'functions:\n  payment:\n    code: payment.ts\n'
const confirmed = { answer: 'shop/web' }
const volumes = (heading: string) => new Section('topics/volumes.md', heading)
const redis = (heading: string) => new Section('topics/redis.md', heading)
const background = (heading: string) => new Section('guide/background.md', heading)

/** A volume moves while the app writes. */
async function moveVolume(): Promise<void> {
  await shop.writeDuring(operator.run(volumes('Moving').command('volumes move')))
  expect(await operator.volumes()).toMatchObject([{ node_name: 'n2' }])
  await shop.check()
}

/** A snapshot is restored, and the restore is undone. */
async function restoreSnapshot(): Promise<void> {
  const restoring = volumes('Restoring a snapshot')
  const restore = (number: string) =>
    operator.run(restoring.block('restore', { 12: number }), confirmed)
  const saved = [...shop.expected.rows]
  const number = await operator.snapshot()
  await shop.write()
  await restore(number)
  expect(await shop.read('rows')).toEqual(saved)

  const listed = await operator.run(restoring.command('volumes snapshots'))
  await restore(/^ *(\d+) .*restore/m.exec(listed)?.[1] ?? '')
  await shop.check()
}

/** Snapshots are deleted, and a later one still has their rows. */
async function deleteSnapshots(): Promise<void> {
  const numbers: string[] = []
  for (let count = 0; count < 2; count++) {
    numbers.push(await operator.snapshot())
    await shop.write()
  }
  const last = await operator.snapshot()
  await operator.run(
    volumes('Snapshots').command('volumes rm', { '3,4': numbers.join() }),
    confirmed,
  )
  const listed = await operator.run('fnd volumes snapshots shop/web')
  expect(listed).not.toMatch(new RegExp(`^ *(${numbers.join('|')}) `, 'm'))
  await operator.run(`fnd volumes restore shop/web ${last} --yes`)
  await shop.check()
}

/** Files are copied in and out, and a saved database replaces the live one. */
async function copyFiles(): Promise<void> {
  const copying = volumes('Copying files')
  operator.work.write({ 'data/uploads/logo.png': 'old' })
  await shop.writeDuring(operator.run(copying.command('./data')))
  operator.work.write({ 'data/uploads/logo.png': 'new' })
  await operator.run(copying.block('./data', { 12: await operator.snapshot() }))
  expect(await operator.run('cat logo.png saved/uploads/logo.png')).toBe('oldnew')
  await shop.check()

  await shop.write()
  await operator.run(copying.command('./data', { './data': './saved' }))
  shop.expected.rows.pop()
  await shop.check()
}

/** Files are deleted by a pattern. */
async function deleteFilesByPattern(): Promise<void> {
  operator.work.write({ 'exports/a.csv': 'a', 'exports/.b.csv': 'b', 'exports/c.txt': 'c' })
  await operator.run('fnd volumes cp exports shop/web:data/exports')
  await shop.writeDuring(operator.run(volumes('Deleting').block('*.csv'), confirmed))
  expect(await operator.run('fnd exec shop/web -- ls -A data/exports')).toBe('c.txt\n')
  await shop.check()
}

/** One of two paths is deleted, but not a mounted volume. */
async function deletePath(): Promise<void> {
  const deploy = 'fnd deploy web --app shop --name web --volume data'
  await shop.writeDuring(operator.run(`${deploy} --volume cache && ${deploy}`))
  await operator.run(volumes('Deleting').command('<path>', { '<path>': 'cache' }), confirmed)
  const refused = await operator.run(`! ${volumes('Deleting').command(/rm shop\/web$/)}`, confirmed)
  expect(refused).toContain('mount')
  expect(await operator.volumes()).toMatchObject([{ paths: [{ path: 'data' }] }])
  await shop.check()
}

/** A path is widened, with the files inside and beside it. */
async function widenPath(): Promise<void> {
  await operator.run('fnd fns update shop/web --volume data --volume content/uploads')
  await shop.shell('printf a > content/uploads/logo; printf b > content/theme')
  const widen = volumes('Adding or changing a path').block('--volume content')
  await shop.writeDuring(operator.run(widen))
  expect(await operator.run('fnd exec shop/web -- cat content/uploads/logo content/theme')).toBe(
    'ab',
  )
  await shop.check()
}

/** Keys are exported to a Redis server, flushed, and imported from it. */
async function exportAndImportKeys(): Promise<void> {
  const port = String(await freePort())
  const url = `redis://127.0.0.1:${port}`
  const command = ['redis-server', '--bind', '127.0.0.1', '--port', port, '--save', '']
  await using _server = Bun.spawn(command, { cwd: operator.work.dir, stdout: 'ignore' })
  await until(async () => (await operator.run(`redis-cli -u ${url} ping || true`)) === 'PONG\n')
  await operator.run(redis('Export').block('export', { 'redis://cache.example:6379': url }))

  const flush = redis('Managing it').command('redis flush')
  await operator.run(`! ${flush}`, { answer: 'no' })
  expect(await shop.read('keys')).toEqual(shop.expected.keys)
  await operator.run(flush, { answer: 'shop' })
  expect(await shop.read('keys')).toEqual([])
  const source = { 'rediss://user:password@cache.example:6380': url }
  await operator.run(redis('Import').block('import', source))
  await shop.check()
}

/** One app is restored through a node that is not its home, and keeps its calls. */
async function restoreOneApp(): Promise<void> {
  await operator.run('fnd volumes move shop/web n2; fnd backup fnd.backup')
  await shop.write()
  shop.expected.rows.pop()
  shop.expected.keys.pop()
  const steps = new Section('topics/backups.md', 'Restoring one app').block('--app shop')
  await operator.run(steps, { answer: 'shop' })
  await shop.check()
  await operator.run('fnd start shop-old')
  const copy = await fetch(`${operator.server.url}/t/shop-old/web/rows`)
  expect(await copy.json()).toEqual(shop.expected.rows)
  await operator.run('fnd apps rm shop-old --recursive --yes; fnd volumes rm shop-old/web --yes')
}

/** Redis is disabled, and its keys come back from a file. */
async function disableRedis(): Promise<void> {
  await operator.run('rm -f shop.resp')
  await operator.run(redis('Export').command('redis export'))
  await operator.run(redis('Managing it').command('redis disable'), { answer: 'shop' })
  const source = { 'rediss://user:password@cache.example:6380': 'shop.resp' }
  await operator.run(redis('Import').block('import', source))
  await shop.check()
}

/** An import replaces or keeps the keys that the app has, and leaves its others. */
async function importOverExistingKeys(): Promise<void> {
  const source = { 'rediss://user:password@cache.example:6380': 'shop.resp' }
  const load = redis('Import').command('redis import', source)
  await operator.run(`rm shop.resp; ${redis('Export').command('redis export')}`)
  await shop.write()
  const [first, ...others] = shop.expected.keys
  await operator.run(`redis-cli -u "$(fnd redis url shop)" set order:${first} 0`)
  await operator.run(load, { exitCode: 1 })
  await operator.run(`${load} ${redis('Import').command('--keep-existing')}`)
  expect(await shop.read('keys')).toEqual([0, ...others])
  await shop.writeDuring(operator.run(`${load} ${redis('Import').command('--replace')}`))
  await shop.check()
}

/** A project file turns Redis off, and on again with its keys. */
async function disableRedisInProject(): Promise<void> {
  const project = (line: string) => ({
    'app.yaml': `name: shop\n${redis('Managing it').command(line)}\n${paymentEntry}`,
  })
  operator.work.write(project('redis: false'))
  expect(await operator.run('fnd deploy')).toContain('its keys kept')
  operator.work.write(project('redis: true'))
  await operator.run('fnd deploy; rm app.yaml')
  await shop.check()
}

/** A new Redis password keeps the keys. */
async function rotateRedisPassword(): Promise<void> {
  await operator.run(redis('Managing it').command('redis rotate'))
  await shop.check()
}

/** One customer's calls are cancelled, and failed calls are dropped. */
async function cancelAndDropCalls(): Promise<void> {
  const { server } = operator
  const withdrawn = await enqueue(shop.url('payment'), '', { 'fnd-key': 'customer-17' })
  const invalid = await enqueue(shop.url('payment'), 'invalid')
  await operator.run(background('Holding calls during an outage').block('cancel'), {
    answer: 'cancel',
  })
  expect((await stateOf(server, withdrawn)).state).toBe('cancelled')
  expect((await waitForResult(server, invalid)).state).toBe('failed')

  await operator.run('fnd calls pause shop/payment')
  await shop.write()
  await operator.run(background('Handling failures').command('calls drop'), { answer: 'drop' })
  expect((await server.request('GET', `/fnd/v1/calls/${invalid.id}`)).status).toBe(404)
  await shop.check()
}

/** A renamed function gets the waiting calls. */
async function renameFunction(): Promise<void> {
  await operator.run(background('Renaming a function that has calls').block('fns rm'))
  await shop.checkCalls()
  await operator.run('fnd deploy payment.ts --app shop')
  await shop.check()
}

/** A pruned service gets its volume back. */
async function pruneService(): Promise<void> {
  operator.work.write({ 'app.yaml': `name: shop\n${paymentEntry}` })
  await operator.run(new Section('guide/projects.md', 'Deploy it').command('deploy --prune'))
  expect(await operator.volumes()).toMatchObject([{ state: 'unused' }])
  await operator.run('rm app.yaml; fnd deploy web --app shop --name web --volume data')
  await shop.check()
}

/** A deleted app loses its keys, and keeps its volume until that is deleted. */
async function deleteAppAndVolume(): Promise<void> {
  const deleteApp = new Section('recipes/sails.md', 'The cluster').command('apps delete')
  await operator.run(deleteApp, { answer: 'shop' })
  await shop.deploy()
  shop.expected = { rows: shop.expected.rows, keys: [], calls: [] }
  await shop.check()

  await operator.run(deleteApp, { answer: 'shop' })
  await operator.run(volumes('Deleting').command(/rm shop\/web$/), confirmed)
  expect(await operator.volumes()).toEqual([])
}

test(
  'an app loses only the data that each command names',
  async () => {
    await runSteps(
      [
        moveVolume,
        restoreSnapshot,
        deleteSnapshots,
        copyFiles,
        deleteFilesByPattern,
        deletePath,
        widenPath,
        exportAndImportKeys,
        restoreOneApp,
        disableRedis,
        importOverExistingKeys,
        disableRedisInProject,
        rotateRedisPassword,
        cancelAndDropCalls,
        renameFunction,
        pruneService,
        deleteAppAndVolume,
      ],
      { beforeEach: () => shop.write() },
    )
  },
  storyMs,
)
