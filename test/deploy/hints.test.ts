/** A deploy's advice fits its command, and works when it is followed. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { respondsWith, Workspace } from './workspace.ts'

setDefaultTimeout(120_000)

const fnd = sharedFnd()

/** Responds with its secret and the file `data/note`, which a POST writes. */
const web = {
  'web/Procfile': 'web: node server.js',
  'web/server.js': `if (!process.env.KEY) throw new Error('KEY is not set')
    const fs = require('fs')
    require('http').createServer((request, response) => {
      if (request.method === 'POST') fs.writeFileSync('data/note', 'kept')
      response.end(process.env.KEY + ' ' + (fs.existsSync('data/note') ? 'kept' : 'empty'))
    }).listen(process.env.PORT)`,
}

const yaml = (name: string, ...lines: string[]) => ({
  'app.yaml': [`name: ${name}`, ...lines].join('\n'),
})

test.each([
  [
    'deploy',
    "fnd secrets set one/web NAME, in the project's directory; " +
      'set other variables with the field config',
  ],
  [
    'deploy web --app two --runtime embedded',
    'fnd apps create two && fnd secrets set two NAME; set other variables with --config',
  ],
])('after %s, the advice for a missing secret works', async (line, advice) => {
  const files = yaml('one', 'services: {web: {code: web, runtime: embedded}}')
  using work = new Workspace(fnd, { ...web, ...files })
  expect(await work.fails(line)).toEndWith(`hint: if it lacks a secret: ${advice}\n`)
  for (const command of advice.match(/(?<=fnd )[\w /]*\w/g) ?? [])
    await work.ok(command.replace('NAME', 'KEY=1'))
  await work.ok(line)
})

test('a deploy warns of each secret that hides one of its values', async () => {
  using work = new Workspace(fnd, {
    'f.ts': respondsWith('f', 'A', 'B', 'C'),
    ...yaml(
      'hide',
      'config: {A: file}',
      'functions: {f: {code: f.ts, config: {B: file, C: file}}}',
    ),
  })
  await work.ok('secrets set hide A=secret OTHER=1')
  await work.ok('secrets set hide/f B=secret')
  const warningOf = (owner: string, name: string) =>
    `warning: the secret ${name} of ${owner} hides the value that this deploy gives it; ` +
    `to change the secret: fnd secrets set ${owner} ${name}`
  const warnings = async (line: string) => (await work.run(line)).stderr.match(/^warning: .*/gm)
  for (const line of ['deploy', 'deploy', 'diff'])
    expect(await warnings(line)).toEqual([warningOf('hide', 'A'), warningOf('hide/f', 'B')])
  expect(await warnings('deploy f.ts --app hide --config B=flag')).toEqual([
    warningOf('hide/f', 'B'),
  ])
  expect(await work.get('/t/hide/f')).toBe('f secret secret file')
})

const database = 'db: {code: db, start: node db.js, tcp: [5432], runtime: embedded}'

test('a database that is down comes first, unless it is what fails', async () => {
  using work = new Workspace(fnd, {
    ...web,
    'web/Procfile': 'web: node server.js\nrelease: exit 3',
    'db/db.js': `throw new Error('no password is set')`,
    ...yaml('down', 'services:', `  ${database}`, '  web: {code: web}'),
  })
  const first = await work.fails('deploy')
  expect(first).toMatch(/^error: service db does not start/m)
  expect(first).toContain('if it lacks a secret: fnd secrets set down/db NAME;')
  const second = await work.fails('deploy')
  expect(second).toMatch(/^warning: the database down\/db is down: .*\nrelease of web/m)
  expect(second).toMatch(/^error: the database down\/db is down: .*\nthe release command of web/m)
  expect(second).toContain(
    'hint: begin with the database; read its output with: fnd logs down/db\n',
  )
  await work.ok('stop down/db')
  expect(await work.fails(`deploy web --app down --url ${fnd.url}`)).toMatch(
    /error: the database down\/db is stopped.*fnd start down\/db\n.*the same --url\n$/s,
  )
})

test('a project is told when it restarts its database, or leaves it behind', async () => {
  const stored = database.replace('tcp', 'volumes: [data], tcp')
  const files = (value: number) => yaml('move', `config: {A: ${value}}`, `services: {${stored}}`)
  using work = new Workspace(fnd, {
    'db/db.js': `require('net').createServer(one => one.destroy()).listen(5432)`,
    ...files(1),
  })
  await work.ok('deploy')
  expect((await work.run('deploy')).stderr).not.toContain('restarts')
  work.write(files(2))
  for (const line of ['diff', 'deploy'])
    expect((await work.run(line)).stderr).toContain('note: this restarts the database move/db,')
  work.write(yaml('move', `services: {pg${stored}}`))
  expect(await work.ok('diff --prune')).toEndWith(
    'keep both in the project, and copy it with a dump\n',
  )
})

test.each([
  ['plain', undefined, false],
  ['secret', 'secrets set secret KEY', true],
  ['redis', 'redis enable redis', true],
  ['restart', 'restart restart/db', true],
])('the rollback of a failed deploy announces only a real restart: %s', async (app, line, does) => {
  const stored = database.replace('tcp', 'volumes: [data], tcp')
  using work = new Workspace(fnd, {
    'db/db.js': `console.log('db has started')
      require('net').createServer(one => one.destroy()).listen(5432)`,
    ...yaml(app, `services: {${stored}}`),
  })
  await work.ok('deploy')
  work.write({ 'db/db.js': `console.log('db is broken'); process.exit(1)` })
  await work.fails('deploy')
  // Each of these changes tries the broken version again, and so has yet to take effect.
  if (line !== undefined) await work.fails(line, { stdin: 'value' })
  const readLogs = () => work.ok(`logs ${app}/db`)
  const isBack = async () => /db has started(?!.*db is broken)/s.test(await readLogs())
  await until(isBack, 'the former version runs again')
  const countStarts = async () => (await readLogs()).split('db has started').length
  const before = await countStarts()
  const { code, stderr } = await work.run(`rollback ${app}`)
  expect(code, stderr).toBe(0)
  expect(stderr.includes(`this restarts the database ${app}/db`), stderr).toBe(does)
  expect((await countStarts()) - before).toBe(does ? 1 : 0)
})

test('an image is not blamed for packages beside it, and a project gets its field', async () => {
  using work = new Workspace(fnd, {
    'package.json': '{"dependencies": {"connect-redis": "1"}}',
    'server.js': '',
    ...yaml('cache', 'services:', '  web: {start: node server.js}', '  db: {image: a, pin: false}'),
  })
  const { stderr } = await work.run('deploy --no-check')
  expect(stderr.match(/.* depends on .*/g)).toEqual([
    "web depends on connect-redis, but has no REDIS_URL. To use fnd's own Redis, " +
      'write redis: true in app.yaml',
  ])
})

test('a renamed service is told when a trigger that was added by hand has its host', async () => {
  const named = (entry: string) => yaml('held', `services: {${entry}}`)
  using work = new Workspace(fnd, { ...web, ...named('web: {code: web}') })
  await work.ok('secrets set held KEY=one')
  await work.ok('deploy')
  await work.ok('triggers create held/web manual --host held.example')
  work.write(named('site: {code: web, host: held.example}'))
  expect(await work.fails('deploy')).toEndWith(
    'hint: what the project no longer has (held/web) keeps this address until a deploy with ' +
      '--prune removes it; fnd diff --prune first shows what that leaves behind\n',
  )
})

test('a renamed service is told what it leaves behind, and the manual moves it', async () => {
  const named = (name: string) =>
    yaml('shop', `services: {${name}: {code: web, host: shop.example, volumes: [data]}}`)
  using work = new Workspace(fnd, { ...web, ...named('web') })
  const visit = (method: string) => work.get('/', { method, headers: { host: 'shop.example' } })
  await work.ok('secrets set shop/web KEY=one')
  await work.ok('deploy')
  expect(await visit('POST')).toBe('one kept')

  work.write(named('site'))
  expect(await work.fails('deploy')).toContain('lacks its secret KEY and its volume data')
  expect(await work.ok('diff --prune')).toEndWith(`
removing shop/web deletes its secrets, which cannot be read back: KEY
  if it is renamed, set each for the new name: fnd secrets set shop/site KEY
removing shop/web leaves its volume data behind; under a new name, a service starts empty
  to move the files: fnd volumes cp shop/web:data <dir>, then fnd volumes cp <dir> shop/site:data \
once it is deployed
`)
  expect(await work.ok('diff --prune')).toContain(
    '- service shop/web: no longer serves shop.example\n',
  )
  expect((await work.json('diff --prune')).left_behind).toEqual([
    { function: 'shop/web', secrets: ['KEY'], volumes: ['data'], is_database: false },
  ])

  const page = await Bun.file(`${import.meta.dir}/../../docs/topics/projects.md`).text()
  const [, script = ''] = /### Renaming a service\n.*?```sh\n(.*?)```/s.exec(page) ?? []
  const filledIn = script.replace('SESSION_SECRET', 'KEY=two').replaceAll('../', '')
  for (const line of filledIn.match(/(?<=^fnd ).*/gm) ?? []) {
    const { code, stderr } = await work.run(line)
    expect([code, stderr], line).toEqual([0, expect.not.stringContaining('deploy with')])
  }
  expect(await visit('GET')).toBe('two kept')
})
