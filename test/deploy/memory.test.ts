/** Admission by use, with real processes. Without root, fnd measures them without cgroups. */
import { expect, test } from 'bun:test'
import { bareEnv } from '../cli/run-cli.ts'
import { binary, Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { sizedApp } from './sized-app.ts'
import { Workspace } from './workspace.ts'

const smallNode = { FND_MAX_TOTAL_MEMORY_BYTES: '520MiB', FND_SPARE_WORKERS: '0' }

function printed(work: Workspace, line: string, text: string): Promise<boolean> {
  return until(async () => (await work.run(line)).stdout.includes(text), `${line} has "${text}"`)
}

async function visit(work: Workspace, app: string, query = ''): Promise<string> {
  const id = await work.get(`/t/${app}/${app}/${query}`)
  expect(id).toStartWith('instance')
  return id
}

/** Starts a command, and resolves when it has said that it waits. */
async function startWaiting(server: Fnd, work: Workspace, line: string): Promise<Bun.Subprocess> {
  const path = `${work.dir}/${crypto.randomUUID()}`
  const options = { cwd: work.dir, env: bareEnv({ server }), stderr: Bun.file(path) }
  const child = Bun.spawn([binary, ...line.split(' ')], options)
  await until(async () => /waiting .* for memory/.test(await Bun.file(path).text()), line)
  return child
}

test('workers that do not fit wait, and give way to a service', async () => {
  await using fnd = await Fnd.start(smallNode)
  using work = new Workspace(fnd, {
    ...sizedApp('shop', { web: 200 }),
    ...sizedApp('blog', { web: 200 }),
    ...sizedApp('jobs', { worker: 175 }),
  })
  await work.ok('deploy shop')
  const id = await visit(work, 'shop')
  await work.run('deploy jobs --processes worker=3')
  await printed(work, 'logs jobs/jobs', 'no memory left on the node')
  await printed(work, 'status', 'which ended worker of jobs/jobs')
  await printed(work, 'status', 'MiB free')
  await printed(work, 'fns show jobs/jobs', '1 of 3 running')

  await work.ok('deploy blog')
  await printed(work, 'fns show jobs/jobs', '0 of 3 running')
  await until(async () => (await work.get('/t/blog/blog/')).startsWith('instance'))
  expect(await visit(work, 'shop')).toBe(id)

  // A restart forgets all sizes, so the workers are admitted again at first.
  await fnd.stop()
  await fnd.start()
  await printed(work, 'status', 'MiB free')
  await printed(work, 'fns show jobs/jobs', '0 of 3 running')
  for (const app of ['shop', 'blog']) await visit(work, app)

  await work.ok('fns rm blog/blog')
  await printed(work, 'fns show jobs/jobs', '1 of 3 running')
})

test('a release command and fnd exec wait for memory, and say so', async () => {
  await using fnd = await Fnd.start(smallNode)
  using work = new Workspace(fnd, {
    ...sizedApp('shop', { web: 0 }, 'release: true'),
    ...sizedApp('large', { web: 410 }),
  })
  await work.ok('deploy shop')
  await work.ok('deploy large')
  const ids = [await visit(work, 'shop'), await visit(work, 'large')]
  work.write({ 'shop/new.txt': '' })
  expect(await work.fails('deploy shop --release-timeout 1')).toContain('does not have 64 MiB free')
  const exec = await startWaiting(fnd, work, 'exec shop/shop -- true')
  const deploy = await startWaiting(fnd, work, 'deploy shop')
  expect([await visit(work, 'shop'), await visit(work, 'large')]).toEqual(ids)
  await work.ok('fns rm large/large')
  expect([await exec.exited, await deploy.exited]).toEqual([0, 0])
})

test('a large service outlives commands that outgrow the node, and can be replaced', async () => {
  await using fnd = await Fnd.start(smallNode)
  using work = new Workspace(fnd, sizedApp('shop', { web: 300 }))
  await work.ok('deploy shop')
  const id = await visit(work, 'shop')
  expect(await work.fails('exec shop/shop -- node hold.js 250')).toContain('no memory left')
  work.write(sizedApp('shop', { web: 300, release: 250 }))
  expect(await work.fails('deploy shop')).toContain('no memory left')
  expect(await visit(work, 'shop')).toBe(id)

  work.write(sizedApp('shop', { web: 310 }))
  expect(await work.run('deploy shop')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('skipped the trial start'),
  })
  expect(await visit(work, 'shop')).not.toBe(id)
})

test('the release command of a service with a volume gets the memory of its instance', async () => {
  await using fnd = await Fnd.start(smallNode)
  using work = new Workspace(fnd, sizedApp('shop', { web: 430 }, 'release: true'))
  await work.ok('deploy shop --volume data')
  const id = await visit(work, 'shop')
  work.write({ 'shop/new.txt': '' })
  await work.ok('deploy shop')
  expect(await visit(work, 'shop')).not.toBe(id)
})

test('a new service that does not fit leaves a larger one running', async () => {
  await using fnd = await Fnd.start(smallNode)
  using work = new Workspace(fnd, {
    ...sizedApp('shop', { web: 320 }),
    ...sizedApp('blog', { web: 280 }),
  })
  await work.ok('deploy shop')
  const id = await visit(work, 'shop')
  expect(await work.fails('deploy blog')).toMatch(/is down: .*memory/)
  // The new service is either refused at once, or started and then ended. That depends on how much
  // the first is charged for at that moment.
  const isExplained = async () =>
    /blog\/blog is down.*memory|which ended blog\/blog/.test((await work.run('status')).stdout)
  await until(isExplained, 'status says that the new service lacks memory')
  expect((await work.run('status')).stdout).not.toMatch(/which ended.*shop\/shop/)
  expect(await visit(work, 'shop')).toBe(id)
})

test('the service that outgrows the node is ended, named and started again', async () => {
  await using fnd = await Fnd.start(smallNode)
  using work = new Workspace(fnd, {
    ...sizedApp('shop', { web: 150 }),
    ...sizedApp('leak', { web: 0 }),
  })
  await work.ok('deploy shop')
  await work.ok('deploy leak')
  const [shop, leak] = [await visit(work, 'shop'), await visit(work, 'leak')]
  expect(await work.get('/t/leak/leak/?grow=400&hang')).toBe('502')
  await printed(work, 'logs leak/leak', 'because its node had no memory left')
  await printed(work, 'logs leak/leak', 'no memory left on the node')
  await printed(work, 'status', 'which ended leak/leak')
  expect(await visit(work, 'leak')).not.toBe(leak)
  expect(await visit(work, 'shop')).toBe(shop)
})

test('a large database outlives a smaller leak, and gets its stop signal for its own', async () => {
  await using fnd = await Fnd.start(smallNode)
  const db = sizedApp('db', { web: 280 })
  const onStop =
    "process.on('SIGTERM', () => setTimeout(() => process.exit(console.log('saved')), 1500))"
  using work = new Workspace(fnd, {
    ...db,
    'db/hold.js': `${db['db/hold.js']}\n${onStop}`,
    ...sizedApp('leak', { web: 0 }),
  })
  await work.ok('deploy leak --memory 4096')
  await work.ok('deploy db --memory 4096 --volume data --stop-timeout 60')
  const id = await visit(work, 'db')
  expect(await work.get('/t/leak/leak/?grow=260&pause=20&hang')).toBe('502')
  expect(await visit(work, 'db')).toBe(id)
  await visit(work, 'leak')

  const savedCount = async () => (await work.ok('logs db/db')).split('saved').length
  const before = await savedCount()
  expect(await work.get('/t/db/db/?grow=260&pause=20&hang')).toBe('502')
  await printed(work, 'status', 'which ended leak/leak, db/db')
  await until(async () => (await savedCount()) === before + 1, 'it has stopped by itself')
})

test('a limit above the total keeps no process of a service from starting', async () => {
  await using fnd = await Fnd.start(smallNode)
  using work = new Workspace(fnd, sizedApp('shop', { web: 0, worker: 0 }, 'release: true'))
  const deployed = await work.run('deploy shop --memory 4096 --processes worker=1')
  expect(deployed).toMatchObject({ code: 0, stderr: expect.not.stringContaining('skipped') })
  await visit(work, 'shop')
  await printed(work, 'fns show shop/shop', '1 of 1 running')
  // Three quarters of the node's total, less 32 MiB.
  expect(await work.ok('exec shop/shop -- env')).toContain('--max-old-space-size=358')
})
