/** A service that holds state has no trial start: its deploy checks the real one. */
import { afterAll, expect, test } from 'bun:test'
import { LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd()
const rows: string[] = []
let isDatabaseReady = true
/** Stands for a database. It records what each start of an app has found in its volume. */
const database = Bun.serve({
  port: 0,
  hostname: '127.0.0.1',
  async fetch(request) {
    rows.push(await request.text())
    return new Response(null, { status: isDatabaseReady ? 200 : 503 })
  },
})
afterAll(() => database.stop())

function installer(name: string, ending = ''): Record<string, string> {
  return {
    Procfile: 'web: node server.js\n',
    // The command line's own files would make each retry a new version.
    '.fndignore': '.home\n',
    'server.js': `const fs = require('fs')
      fs.mkdirSync('data', { recursive: true })
      fs.appendFileSync('data/starts', 'x')
      const starts = fs.readFileSync('data/starts', 'utf8')
      fetch('${database.url}', { method: 'POST', body: '${name} ' + starts }).then(({ ok }) => {
        console.log('start ' + starts)
        ${ending}
        require('http').createServer((_, res) => res.end(starts)).listen(process.env.PORT)
      })`,
  }
}

const startsOf = (name: string) => rows.filter(row => row.startsWith(`${name} `))
const fail = `console.error('half done'); process.exit(3)`

test('the first start and a redeploy each run once, on the real volume', async () => {
  using user = new Workspace(fnd, installer('once'))
  await user.ok('deploy . --app once --name web --volume data')
  expect(startsOf('once')).toEqual(['once x'])
  expect(await user.get('/t/once/web/')).toBe('x')
  expect(await user.ok('logs once/web')).toContain('start x')

  user.write({ 'new.txt': '' })
  await user.ok('deploy . --app once --name web')
  expect(startsOf('once')).toEqual(['once x', 'once xx'])

  user.write(installer('once', fail))
  const error = await user.fails('deploy . --app once --name web')
  expect(error).toMatch(/exit code 3.*half done/s)
  expect(await user.get('/t/once/web/')).toBe('xxxx')
}, 120_000)

test('a service with only a private port starts once, and gets its trigger', async () => {
  using user = new Workspace(fnd, installer('port', `require('net').createServer().listen(5432)`))
  const { url } = await user.json('deploy . --app port --name web --tcp 5432')
  expect(await user.get(url)).toBe('x')
  expect(startsOf('port')).toEqual(['port x'])

  user.write({ 'func.yaml': 'name: web\ntcp: [5432]\n' })
  const project = await user.json('deploy . --app project')
  expect(await user.get(project.url)).toBe('x')
  expect(startsOf('port')).toHaveLength(2)
}, 120_000)

test.each([
  ['directory', {}, ' --name web --volume data'],
  ['project', { 'func.yaml': 'name: web\nvolumes: [data]\n' }, ''],
])(
  'a failed first start of a %s fails the deploy, and the retries find its files',
  async (kind, files, flags) => {
    const app = `failed-${kind}`
    using user = new Workspace(fnd, { ...installer(app, `if (!ok) { ${fail} }`), ...files })
    const deploy = `deploy . --app ${app}${flags}`
    isDatabaseReady = false
    const error = await user.fails(deploy)
    expect(error).toMatch(/does not start: exit code 3.*half done.*the deploy is stored/s)
    expect(await user.ok(`logs ${app}/web`)).toContain('half done')
    expect(await user.fails(deploy)).toContain('start xx')
    isDatabaseReady = true
    await user.ok(deploy)
    expect(await user.get(`/t/${app}/web/`)).toBe('x'.repeat(startsOf(app).length))
  },
  120_000,
)

test('a client that asks for a trial start gets its failure from the deploy', async () => {
  using user = new Workspace(fnd, installer('client', fail))
  const { fn_id } = await user.json('deploy . --app source --name web --no-always-on --no-check')
  const { image } = await fnd.api('GET', `/v2/fns/${fn_id}`)
  const body = { name: 'web', image, annotations: { 'fnd.io/volumes': 'data' } }
  expect(await fnd.api('POST', '/fnd/v1/trials?app=client', body)).toMatchObject({
    is_postponed: true,
  })
  expect(startsOf('client')).toEqual([])
  const response = await fnd.request('POST', '/fnd/v1/deploys', {
    ...body,
    app: 'client',
    check: true,
  })
  expect(response.status).toBe(502)
  expect(await response.json()).toMatchObject({ failure: { cause: 'exit', exit_code: 3 } })
}, 120_000)

test('the failures of a project have fields, so that no client needs their wording', async () => {
  using user = new Workspace(fnd, { Procfile: 'web: sleep 60\nrelease: sleep "$PAUSE"' })
  const flags = '--no-always-on --no-check --config PAUSE=0'
  const { fn_id } = await user.json(`deploy . --app fields-source --name db ${flags}`)
  const { image } = await fnd.api('GET', `/v2/fns/${fn_id}`)
  const post = (path: string, fields: object) =>
    fnd.request('POST', `/fnd/v1/${path}`, {
      name: 'fields',
      check: true,
      functions: [{ name: 'db', image, ...fields }],
    })
  const events = (await post('projects/release', { config: { PAUSE: '60' } })).text()
  await until(async () => (await fnd.api('DELETE', '/fnd/v1/releases/fields')).items.length > 0)
  expect(await events).toContain('"cause":"aborted"')
  const annotations = { 'fnd.io/tcp': '5999', 'fnd.io/start-timeout': 1 }
  expect(await (await post('projects', { annotations })).json()).toMatchObject({
    fn: 'db',
    failure: { cause: 'not-listening', private_port: 5999 },
  })
}, 120_000)

test('every node of a cluster reports the first start on the home', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  using user = new Workspace(cluster.node(0), installer('far', `if (process.env.FAIL) { ${fail} }`))
  // The release command creates the volume, which then moves away from the node that is asked.
  user.write({ Procfile: 'web: node server.js\nrelease: test -z "$REFUSE"\n' })
  const deploy = 'deploy . --app far --name web --volume data --no-always-on'
  await user.fails(`${deploy} --config REFUSE=1`)
  await user.ok('volumes move far/web 2')
  expect(await user.fails(`${deploy} --config FAIL=1`)).toMatch(/exit code 3.*half done/s)
  await user.ok(`${deploy} --config FAIL=`, { server: cluster.node(2) })
  expect(startsOf('far')).toEqual(['far x', 'far xx'])
}, 240_000)
