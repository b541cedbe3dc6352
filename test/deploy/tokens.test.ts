/** The command line with a token for one app. */
import { beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { respondsWith, sharedWorkspace } from './workspace.ts'

setDefaultTimeout(120_000)

const service = (word: string) =>
  `require('http').createServer((_, res) => res.end('${word}')).listen(process.env.PORT)`
const node = sharedFnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
const work = sharedWorkspace(node, {
  'pay/pay.ts': respondsWith('one'),
  'echo.ts': `export default { fetch(request) {
      console.log('called'); return Response.json(Object.fromEntries(request.headers)) } }`,
  'site/Procfile': 'web: node server.js\nrelease: echo migrated\n',
  'site/server.js': service('first'),
  'project/app.yaml': 'name: shop\nfunctions:\n  list:\n    code: list.ts\n',
  'project/list.ts': respondsWith('list'),
})
let token: string
const ci = (env = {}) => ({ env: { FND_TOKEN: token, ...env } })

beforeAll(async () => {
  token = (await work.json('tokens create ci --role deploy --app shop --ttl 90d')).token
})

function git(...args: string[]): string {
  const flags = ['-c', 'user.name=a', '-c', 'user.email=a@example.com', '-C', `${work.dir}/pay`]
  const env = { PATH: process.env.PATH ?? '' }
  return Bun.spawnSync(['git', ...flags, ...args], { env })
    .stdout.toString()
    .trim()
}

test('it creates its app, and versions have an author and a commit', async () => {
  await work.ok('deploy pay/pay.ts --app shop', ci({ GITHUB_SHA: 'abc1234' }))
  work.write({ 'pay/pay.ts': respondsWith('two') })
  for (const line of ['init', 'add .', 'commit -m two']) git(...line.split(' '))
  await work.ok('deploy pay/pay.ts --app shop', ci({ GITHUB_SHA: 'abc1234' }))
  work.write({ 'pay/pay.ts': respondsWith('three') })
  await work.ok('deploy pay/pay.ts --app shop')
  const head = git('rev-parse', 'HEAD')
  expect(await work.json('versions shop/pay', ci())).toMatchObject([
    { author: 'fnd:admin', commit: `${head}-dirty` },
    { author: 'ci', commit: head },
    { author: 'ci', commit: 'abc1234' },
  ])
  await work.ok('rollback shop/pay', ci())
  expect(await work.ok('call shop/pay', ci())).toContain('two')
})

test('it deploys a web service with a release command, twice, and a project', async () => {
  await work.ok('deploy site --app shop', ci())
  work.write({ 'site/server.js': service('second') })
  await work.ok('deploy site --app shop', ci())
  expect(await work.get('/t/shop/site')).toBe('second')
  await work.ok('deploy project', ci())
  await work.ok('diff project --exit-code', ci())
})

test('it replaces the invoke key, and no function sees a token', async () => {
  const { url, app_id } = await work.json('deploy echo.ts --app shop', ci())
  const received = async (headers: Record<string, string>) => work.get(url, { headers })
  const bearer = (text: string) => ({ authorization: `Bearer ${text}` })
  for (const annotations of [{}, { 'fnd.io/invoke-key': 'k'.repeat(16) }]) {
    await node.api('PUT', `/v2/apps/${app_id}`, { annotations })
    for (const text of [token, node.token]) {
      expect(JSON.parse(await received(bearer(text)))).not.toHaveProperty('authorization')
      const headers = JSON.parse(await received({ 'fnd-invoke-key': text, ...bearer('user') }))
      expect([headers.authorization, headers['fnd-invoke-key']]).toEqual(['Bearer user', undefined])
    }
  }
  expect(await received({})).toBe('401')
  expect(await work.ok('call shop/echo', ci())).not.toContain(token)
  expect(await work.ok('call shop/echo')).not.toContain(node.token)
  const id = (await work.ok('call --async shop/echo', ci())).trim()
  expect(await work.ok(`calls result ${id}`, ci())).not.toContain(token)
  expect(await work.ok('calls', ci())).toContain(id)
  await until(async () => (await work.ok(`logs ${id}`, ci())).includes('called'))
  expect(await work.ok('logs shop/echo', ci())).toContain('called')

  const body = { name: 'rival', role: 'read', app: 'rival' }
  const rival = { env: { FND_TOKEN: (await node.api('POST', '/fnd/v1/tokens', body)).token } }
  expect(await work.fails(`logs ${id}`, rival)).toContain('no node has a record of it')
  expect(await work.ok('logs --grep called', ci())).toContain('called')
  for (const filter of ['--grep called', `${id} --lines 5`]) {
    expect(await work.ok(`logs ${filter}`, rival)).toBe('')
  }
  await node.api('PUT', `/v2/apps/${app_id}`, { annotations: { 'fnd.io/invoke-key': '' } })
})

test("a project's trial starts and deletions are found by the function's name", async () => {
  const project = (fns: string) => `name: blog\nfunctions: {${fns}}\n`
  work.write({
    'blog/app.yaml': `${project('a: {code: a.ts}, b: {code: a.ts}')}config: {GREETING: hi}`,
    'blog/a.ts': respondsWith('a'),
    'blog/boom.ts': "throw new Error('boom')",
  })
  await work.ok('deploy blog --no-check')
  work.write({ 'blog/app.yaml': project('boom: {code: boom.ts}') })
  expect(await work.fails('deploy blog')).toContain('boom')
  expect(await work.json('audit blog/boom')).toMatchObject([
    { action: 'fn.trial', summary: expect.stringMatching(/^failed \(/) },
    { action: 'fn.trial', summary: '' },
  ])

  work.write({ 'blog/app.yaml': project('a: {code: a.ts}') })
  expect(await work.ok('deploy blog --no-check')).toMatch(
    /app blog: config GREETING would be removed\n.*blog\/b: would be removed/,
  )
  await work.ok('deploy blog --no-check --prune')
  expect(await work.fails('logs blog/b')).toContain('its output is still in: fnd logs blog;')
  await work.ok('apps rm blog --recursive --yes')
  expect(await work.json('audit blog --action fn.delete')).toMatchObject([
    { object: 'a', summary: 'deleted by app.delete' },
    { object: 'b', summary: 'deleted by app.deploy' },
  ])
})

test('a refusal names the role, and options that would be misread are refused', async () => {
  const reader = await node.api('POST', '/fnd/v1/tokens', { name: 'reader', role: 'read' })
  expect(await work.fails('deploy project', ci({ FND_TOKEN: reader.token }))).toContain(
    'has the role read, and this request needs deploy',
  )
  expect(await work.fails('tokens create x --role read --ttl 90')).toMatch(/^2 .*with a unit/)
  expect(await work.fails('audit --action delete')).toContain('app.delete, fn.delete')
})

test.each(['logs', 'audit', 'history'])('%s reads times like the others', async route => {
  const statusOf = async (since: string) =>
    (await node.request('GET', `/fnd/v1/${route}?since=${since}`)).status
  const valid = ['2h', '2020-01-31', '2020-01-31%2010:00', '2020-01-31T10:00:00+01:00']
  for (const since of valid) expect(await statusOf(since), since).toBe(200)
  for (const since of ['90', '2020-02-30', '1h&until=2h']) {
    expect(await statusOf(since), since).toBe(400)
  }
})

test('it is refused elsewhere, is revoked, and the audit log shows it all', async () => {
  const created = await work.json('tokens create old --role deploy --app shop --ttl 90d')
  const old = { env: { FND_TOKEN: created.token } }
  await work.ok('deploy echo.ts --app shop --name last --no-check', old)
  expect(await work.fails('deploy echo.ts --app bank', old)).toMatch(
    /limited to the app shop.*hint: use a token for that app;/s,
  )
  expect(await work.fails('deploy echo.ts', old)).toEndWith("name the token's app with --app\n")
  expect(await work.ok('tokens list')).toMatch(/^old +deploy +shop +\d{4}-/m)
  const following = work.fails('logs -f shop/last', old)
  await work.ok('apps list', old)
  await work.ok('tokens revoke old')
  expect(await following).toContain('revoked')
  expect(await work.fails('apps list', old)).toContain('revoked')
  const text = await work.ok('audit')
  expect(text).toMatch(/fnd:admin +127.0.0.1 +token.revoke +shop\/old/)
  expect(text).toMatch(/old +127.0.0.1 +refused +bank/)
  expect(text).toMatch(/old +127.0.0.1 +fn.deploy +shop\/last/)
})
