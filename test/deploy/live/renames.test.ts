/** A renamed service does not go live without its secrets, volumes, protections and pauses. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { openWorkspace } from '../in-process-workspace.ts'
import { site } from './sites.ts'

setDefaultTimeout(120_000)
const { fnd, work } = await openWorkspace(site('web', "response.end(process.env.KEY ?? 'no key')"))

function write(name: string, services: Record<string, object>): void {
  const all = Object.entries(services).map(([one, more]) => [
    one,
    { code: '../web', memory: 128, ...more },
  ])
  work.write({ [`${name}/app.yaml`]: JSON.stringify({ name, services: Object.fromEntries(all) }) })
}

const visit = async (host: string): Promise<string> =>
  (await fetch(fnd.url, { headers: { host } })).text()

test('the deploy stops until the secrets are set for the new name', async () => {
  const host = 'keys.example'
  write('keys', { web: { host } })
  await work.ok('deploy keys')
  await work.ok('secrets set keys KEY=test')
  await work.ok('secrets set keys/web KEY=live')
  write('keys', { api: { triggers: [{ name: 'api', source: '/api/*', host }] } })
  expect((await work.run('diff keys --prune')).stderr).toContain('warning: keys/api takes')
  const said = await work.fails('deploy keys --prune')
  expect(said).toContain('keys/api takes keys.example from keys/web, but lacks its secret KEY')
  expect(said).toContain('fnd secrets set keys/api KEY')
  expect(await visit(host)).toBe('live')
  await work.ok('secrets set keys/api KEY=moved', { cwd: `${work.dir}/keys` })
  await work.ok('deploy keys --prune')
  expect(await visit(host)).toBe('moved')
})

test('a rename without --prune stops too, and its rollback keeps a rotated secret', async () => {
  const host = 'left.example'
  write('left', { web: { host } })
  await work.ok('deploy left')
  await work.ok('secrets set left/web KEY=leaked')
  write('left', { api: { host } })
  expect(await work.fails('deploy left')).toContain('lacks its secret KEY')
  await work.ok('secrets set left/api KEY=new', { cwd: `${work.dir}/left` })
  await work.ok('deploy left')
  await work.ok('rollback left')
  expect(await visit(host)).toBe('new')
  await work.ok('apps rm left --recursive --yes')
})

test('a volume stops it too, unless the former service stays or --force is given', async () => {
  const host = 'files.example'
  write('files', { web: { host, volumes: ['data'] } })
  await work.ok('deploy files')
  write('files', { site: { host, volumes: ['data'] } })
  expect(await work.fails('deploy files --prune')).toMatch(
    /lacks its volume data.*fnd volumes cp files\/web:data <dir>/s,
  )
  write('files', { web: { host: [], volumes: ['data'] }, site: { host } })
  const moved = await work.run('deploy files')
  expect([moved.code, moved.stderr]).toEqual([
    0,
    expect.stringContaining('warning: files/site takes'),
  ])

  await work.ok('secrets set files/site KEY=live')
  write('files', { other: { host } })
  expect(await work.fails('deploy files --prune --yes')).toContain('lacks its secret KEY')
  await work.ok('deploy files --prune --force --yes')
  expect(await visit(host)).toBe('no key')
})

function writeFunctions(name: string, named: Record<string, object>): void {
  const all = Object.entries(named).map(([one, more]) => [one, { code: 'job.js', ...more }])
  work.write({
    [`${name}/job.js`]: 'export default () => 1',
    [`${name}/app.yaml`]: JSON.stringify({ name, functions: Object.fromEntries(all) }),
  })
}

const statusOf = async (host: string): Promise<number> =>
  (await fetch(fnd.url, { headers: { host } })).status

test.each([
  ['closed', '--private'],
  ['signed', '--annotation fnd.io/jwt-key=key'],
])('the host of the app %s stays closed across a rename and its rollback', async (app, flag) => {
  const host = `${app}.example`
  writeFunctions(app, { web: { host } })
  await work.ok(`deploy ${app}`)
  await work.ok(`fns update ${app}/web ${flag}`)
  writeFunctions(app, { site: { host } })
  const { code, stderr } = await work.run(`deploy ${app} --prune`)
  expect([code, stderr.match(/stays, because it replaces web/g)?.length]).toEqual([0, 1])
  expect(await statusOf(host)).toBe(401)
  await work.ok(`deploy ${app} --prune`)
  expect(await statusOf(host)).toBe(401)
  await work.ok(`rollback ${app} --to 1`)
  expect(await statusOf(host)).toBe(401)
})

test('the project can open a renamed function, and a rollback closes it again', async () => {
  const host = 'opened.example'
  writeFunctions('opened', { web: { host, private: true } })
  await work.ok('deploy opened')
  writeFunctions('opened', { site: { host, private: false } })
  await work.ok('deploy opened --prune')
  expect(await statusOf(host)).toBe(200)
  await work.ok('rollback opened')
  expect(await statusOf(host)).toBe(401)
})

test('a private function closes only what is added by the deploy that drops it', async () => {
  const deploy = async (...names: string[]): Promise<unknown> => {
    writeFunctions('once', Object.fromEntries(names.map(name => [name, { code: `${name}.js` }])))
    work.write(
      Object.fromEntries(names.map(one => [`once/${one}.js`, `export default () => '${one}'`])),
    )
    await work.ok('deploy once')
    return (await work.json(`fns show once/${names.at(-1)}`)).annotations['fnd.io/private']
  }
  await deploy('old')
  await work.ok('fns update once/old --private')
  expect(await deploy('heir')).toBe(true)
  await work.ok('rollback once')
  expect(await deploy('heir')).toBe(true)
  expect(await deploy('heir', 'unrelated')).toBeUndefined()
  await deploy('heir', 'unrelated', 'old')
  expect(await deploy('heir', 'unrelated', 'second')).toBe(true)
})

test.each(['', ' --prune'])('a pause outlasts renames by deploy%s, and rollbacks', async flag => {
  const app = `paused${flag.length}`
  const active = async (): Promise<string[]> => {
    const all: { function: string; name: string; paused?: boolean }[] =
      await work.json('schedules list')
    const own = all.filter(one => one.function.startsWith(`${app}/`))
    expect(own).toHaveLength(2)
    return own.filter(one => !one.paused).map(one => one.name)
  }
  const report = '0 5 * * *'
  writeFunctions(app, { a: { schedules: { charge: '0 3 * * *', report } } })
  await work.ok(`deploy ${app}`)
  await work.ok(`schedules pause ${app}/a charge`)
  for (const functions of [
    { a: { schedules: { billing: '0 4 * * *', report } } },
    { b: { schedules: { billing: '0 4 * * *', report } } },
  ]) {
    writeFunctions(app, functions)
    for (const command of ['diff', 'deploy'])
      expect(await work.ok(`${command} ${app}${flag}`)).toMatch(/schedule billing .*\n {2}paused;/)
    expect(await active()).toEqual(['report'])
  }
  for (const to of [2, 1]) {
    await work.ok(`rollback ${app} --to ${to}`)
    expect(await active()).toEqual(['report'])
  }
})

test('a renamed service is private already in an early step of its deploy', async () => {
  const named = (name: string) => ({
    [name]: { tcp: [7000], code: '../tcp', start: 'bun a.js' },
    web: { code: '../broken', depends_on: [name] },
  })
  work.write({
    ...site('broken', 'response.end()'),
    'tcp/a.js': "require('net').createServer(one => one.on('error', () => {}).end()).listen(7000)",
  })
  write('early', named('db'))
  await work.ok('deploy early')
  await work.ok('fns update early/db --private')
  work.write({ 'broken/a.js': 'process.exit(1)' })
  write('early', named('store'))
  expect(await work.fails('deploy early --prune --yes')).toContain('deployed early/store first')
  const { annotations } = await work.json('fns show early/store')
  expect(annotations).toMatchObject({ 'fnd.io/private': true })
  await work.ok('apps rm early --recursive --yes')
})

test('a deploy that fails in part names what is live', async () => {
  work.write({ ...site('kept', 'response.end()'), ...site('stored', 'response.end()') })
  write('part', { api: { code: '../kept' }, web: { code: '../stored', volumes: ['data'] } })
  await work.ok('deploy part')
  work.write({ 'kept/note': 'a change', 'stored/a.js': 'process.exit(1)' })
  const said = await work.fails('deploy part')
  expect(said).toContain('a part of this deploy is live: part/api v2\n')
  await work.ok('apps rm part --recursive --yes')
})
