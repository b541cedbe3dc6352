/** `fnd restart` for a whole app. Jobs and seeds need Docker, and are in test/system/compose. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { respondsWith, Workspace } from './workspace.ts'

setDefaultTimeout(120_000)

const fnd = sharedFnd()

const server = `const fs = require('fs')
if (fs.existsSync('data/broken')) process.exit(1)
const startedMs = Date.now()
Bun.serve({ fetch({ url }) {
  if (url.endsWith('/break')) fs.writeFileSync('data/broken', '')
  return new Response(String(startedMs))
} })`

test('servers restart before their clients, and a failure spares the rest', async () => {
  using work = new Workspace(fnd, {
    'app.yaml': `name: shop
services:
  api: {code: site, depends_on: [db], always_on: true}
  db: {code: site, volumes: [data], always_on: true}
  old: {code: site}`,
    'site/Procfile': 'web: node server.js\nrelease: echo schema check --config db.ts',
    'site/server.js': server,
  })
  const startOf = async (name: string): Promise<number> =>
    Number(await work.get(`/t/shop/${name}/`))
  expect((await work.run('deploy')).stderr).toContain(
    'release of db: echo schema check --config db.ts\n  schema check --config db.ts\n',
  )
  await work.ok('stop shop/old')
  const beforeMs = Date.now()
  const { stdout, stderr } = await work.run('restart shop')
  expect(stdout).toBe('restarted shop/db\nrestarted shop/api\n')
  expect(stderr).toContain('shop/old stays stopped')
  const apiMs = await startOf('api')
  expect(await startOf('db')).toBeWithin(beforeMs, apiMs)

  await work.get('/t/shop/db/break')
  expect(await work.fails('restart shop')).toMatch(/^1 .*shop\/api was not restarted/s)
  expect(await startOf('api')).toBe(apiMs)
})

test('a name that is also that of a function still means the function', async () => {
  using work = new Workspace(fnd, { 'a.js': respondsWith('a') })
  for (const name of ['blog', 'feed']) await work.ok(`deploy a.js --app blog --name ${name}`)
  expect(await work.json('restart feed')).toMatchObject({ app: 'blog', fn: 'feed' })
  const { stdout, stderr } = await work.run('restart blog')
  expect(stdout).toBe('restarted blog/blog\n')
  expect(await work.json(/fnd (restart .*)/.exec(stderr)?.[1] ?? '')).toHaveLength(2)
  expect(await work.fails('restart nothing')).toStartWith('2 ')
  await work.ok('stop blog')
  expect(await work.fails('restart blog/')).toContain('blog has nothing to restart')
})
