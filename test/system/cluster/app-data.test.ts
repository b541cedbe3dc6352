/** The volumes of an app are saved, restored and moved together. */
import { expect, test } from 'bun:test'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { WireVolume } from '../../../src/wire/volumes.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'

const files = {
  'app.yaml': `name: shop
services:
  app: { code: app, volumes: [data], path: /app }
  db: { code: db, start: node db.mjs, volumes: [data], tcp: [5400], path: /db }
  tasks: { code: tasks, path: /tasks }
`,
  'db/db.mjs': `import fs from 'node:fs'
    const fetch = request => {
      fs.appendFileSync('data/rows', new URL(request.url).search.replace('?', ' '))
      return new Response(fs.readFileSync('data/rows', 'utf8').trim())
    }
    for (const port of [process.env.PORT, 5400]) Bun.serve({ port, fetch })`,
  'app/Procfile': 'web: node app.mjs\n',
  'app/app.mjs': `import fs from 'node:fs'
    Bun.serve({ port: process.env.PORT, fetch(request) {
      const name = new URL(request.url).search.slice(1)
      if (name) fs.writeFileSync('data/' + name, '')
      return new Response(fs.readdirSync('data').sort().join(' '))
    } })`,
  'tasks/Procfile': 'web: node tasks.mjs\n',
  'tasks/tasks.mjs': `Bun.serve({ port: process.env.PORT, fetch: () => new Response('up') })`,
}

async function upload(user: Workspace, name: string): Promise<void> {
  for (const service of ['app', 'db'])
    expect(await user.get(`/t/shop/${service}?${name}`)).toContain(name)
}

async function expectData(user: Workspace, names: string): Promise<void> {
  expect([await user.get('/t/shop/app'), await user.get('/t/shop/db')]).toEqual([names, names])
}

function commandIn(output: string): string {
  return `${/run: fnd (volumes restore .*)/.exec(output)?.[1]} --yes`
}

async function deployWithRelease(user: Workspace, command: string): Promise<string> {
  user.write({ 'tasks/Procfile': `${files['tasks/Procfile']}release: ${command}\n` })
  const { code, stderr } = await user.run('deploy')
  expect(code, stderr).toBe(0)
  return stderr
}

async function restoreAndUndo(user: Workspace): Promise<void> {
  await upload(user, 'a')
  expect(await deployWithRelease(user, 'true')).toMatch(
    /snapshot \d+ of shop\/app, snapshot \d+ of shop\/db\nrelease of/,
  )
  await upload(user, 'b')
  await user.ok('stop shop/tasks')
  const restore = 'volumes restore shop --before-deploy'
  expect(await user.fails(`${restore} 2`)).toMatch(/shop\/app go back.*shop\/db go back.*--yes/s)
  expect(await user.fails(`${restore} 1 --yes`)).toContain('only before a job')
  expect(await user.fails(`${restore} 9 --yes`)).toContain('no deploy 9')
  expect(await user.fails('volumes restore shop/db --before-deploy 2')).toMatch(/^2 /)
  await expectData(user, 'a b')
  const output = await user.ok(`${restore} 2 --yes`)
  await expectData(user, 'a')
  await user.ok(commandIn(output))
  await expectData(user, 'a b')
  expect(await user.get('/t/shop/tasks')).toBe('503')
}

async function backUpDuringUploads(user: Workspace, copy: string): Promise<void> {
  const backup = user.ok(`backup ${copy}.backup`)
  for (let count = 0; Bun.peek.status(backup) === 'pending'; count++)
    await upload(user, copy + count)
  await backup
  await user.ok(`restore ${copy}.backup --app shop --as ${copy} --yes`)
  for (const name of ['app', 'db']) await user.ok(`volumes cp ${copy}/${name}:data ${copy}-${name}`)
  const rows = readFileSync(join(user.dir, `${copy}-db/rows`), 'utf8')
    .trim()
    .split(' ')
  expect(readdirSync(join(user.dir, `${copy}-app`))).toEqual(expect.arrayContaining(rows))
}

test('an app goes back to before a release, and outlives the node of its volumes', async () => {
  const env = { FND_SPARE_WORKERS: '0', FND_ELECTION_TIMEOUT: '5s' }
  await using cluster = await LocalCluster.start(3, env)
  const first = cluster.node(0)
  using user = new Workspace(first, files)
  await user.ok('deploy')
  await user.ok('volumes move shop/app 1')
  await user.ok('volumes move shop/db 3')
  await restoreAndUndo(user)
  await backUpDuringUploads(user, 'copy')

  await user.ok('volumes move shop/app 3')
  await upload(user, 'last')
  await user.ok('backup together.backup')
  const volumes: WireVolume[] = (await first.api('GET', '/fnd/v1/volumes')).items
  const [ofApp, ofDb] = volumes.slice(-2).map(one => one.last_snapshot?.created_at)
  expect(ofApp).toBe(ofDb)

  await cluster.node(2).stop('SIGKILL')
  const hint = await until(async () => {
    const status = JSON.stringify(await first.api('GET', '/fnd/v1/status'))
    return /fnd (volumes move-all [^"]+)/.exec(status)?.[1]?.replace('<node>', '2')
  }, 'the status names the command')
  expect(await user.fails('volumes restore shop --before-deploy 2 --yes')).toContain('unavailable')
  user.write({ 'tasks/Procfile': `${files['tasks/Procfile']}release: echo migrated\n` })
  const { stderr } = await user.run('deploy tasks --app shop --name tasks')
  expect(stderr).toMatch(/goes on without a snapshot of shop\/db: .*\n {2}migrated/s)
  expect(await user.fails('volumes move-all 3 2')).toMatch(/shop\/app.*shop\/db.*--force/s)
  expect(await user.fails(hint)).toMatch(/shop\/app will lose.*shop\/db will lose.*--yes/s)
  await user.ok(`${hint} --yes`)
  await upload(user, 'later')
  await user.ok(commandIn(await user.fails('volumes restore shop --before-deploy 3 --yes')))
  for (const service of ['app', 'db'])
    expect(await user.get(`/t/shop/${service}`)).toEndWith('last')
}, 400_000)
