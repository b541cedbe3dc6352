/** What is accepted takes effect or is warned of, and a refusal names its cause. */
import { expect, test } from 'bun:test'
import { readConfig } from '../../src/config/config.ts'
import { callsMax } from '../../src/store/queue/entry.ts'
import { until } from '../until.ts'
import { openWorkspace } from './in-process-workspace.ts'

const respondsWith = (word: string) => `export default () => '${word} ' + process.env.K`
const get = async (url: string, init?: RequestInit) => (await fetch(url, init)).text()

const { fnd, work } = await openWorkspace(
  { 'job.ts': respondsWith('one') },
  { FND_MAX_REQUEST_HEADER_SIZE: '48KiB' },
)
const job = await work.json('deploy job.ts --no-check --config K=old')

test('config that is set during a canary reaches its instances', async () => {
  await work.ok('deploy job.ts --name split --no-check --config K=old')
  work.write({ 'split.ts': respondsWith('two') })
  const { staged } = await work.json('deploy split.ts --name split --no-check --traffic 20%')
  expect(await get(staged.url)).toBe('two old')
  const { stderr } = await work.run('config set default/split K=new')
  expect(stderr).toBe('this applies to v2 (20% of the calls) too\n')
  expect(await get(staged.url)).toBe('two new')
})

test('unsetting a variable that only the canary has names that version', async () => {
  await work.ok('deploy job.ts --name only --no-check')
  await work.ok('deploy job.ts --name only --no-check --traffic 20% --config ONLY=1')
  expect(await work.fails('config unset default/only ONLY')).toMatch(/^5 .*ONLY is set in v\d/)
})

test('headers up to a raised limit reach functions and web services', async () => {
  const start = { scripts: { start: 'node server.js' } }
  const server = `require('http').createServer((_, out) => out.end('site')).listen(process.env.PORT)`
  work.write({ 'site/server.js': server, 'site/package.json': JSON.stringify(start) })
  const site = await work.json('deploy site --no-check')
  const init = { headers: { cookie: 'c'.repeat(48_000) } }
  expect(await get(job.url, init)).toBe('one old')
  expect(await get(site.url, init)).toBe('site')
})

test('an update warns of a missing destination, an idle setting and a repeated flag', async () => {
  const flags = '--on-success jbo --on-failure default/job --pull never --memory 64 --memory 256'
  const { stderr, code } = await work.run(`fns update job ${flags}`)
  expect(stderr.split('\n').filter(line => line.startsWith('warning'))).toEqual([
    'warning: --memory is given more than once; only the last value applies, and 64 is ignored',
    'warning: default/job: pull has no effect: it applies only to images',
    'warning: default/job: on-success: there is no function default/jbo; did you mean job?',
  ])
  expect(code).toBe(0)
})

test("a project's destinations may be its own functions", async () => {
  const functions = '  a: { image: i, on_failure: b, on_success: lost }\n  b: { image: i }\n'
  work.write({ 'flow/app.yaml': `name: flow\nfunctions:\n${functions}` })
  expect((await work.run('diff flow')).stderr).toMatch(/^[^\n]*no function flow\/lost[^\n]*\n$/)
  expect(await work.fails('run flow')).toMatch(/^2 .*flow is a project.*fnd dev flow/s)
})

test.each(['import "left-pad"', 'try { require("left-pad") } catch {}'])(
  'a diff does not miss packages that the deploy installs: %s',
  async code => {
    work.write({
      'pad/func.yaml': 'schema_version: 20180708\nname: pad\nruntime: node\n',
      'pad/package.json': '{"dependencies": {"left-pad": "1"}}',
      'pad/func.js': `${code}\nexport default () => 1`,
    })
    const { stdout, stderr } = await work.run('diff pad')
    expect(stdout).toContain('+ function pad/pad')
    expect(stderr).toContain('the deploy first installs left-pad')
    expect(stderr).not.toContain('will fail')
  },
)

test('the result of a failed call shows what it threw, without colours', async () => {
  work.write({ 'bad.ts': 'export default () => { throw new Error("\\x1b[31mno stock") }' })
  await work.ok('deploy bad.ts --no-check --attempts 1')
  const id = (await work.ok('call --async bad')).trim()
  const failure = await work.fails(`calls result ${id}`)
  expect(failure).toMatch(new RegExp(`Error: no stock\n.*fnd logs ${id}`, 's'))
  expect(await work.ok(`calls show ${id}`)).toMatch(/ATTEMPT.*\n.*Error: no stock/)
})

test('a character that two writes share, and a byte order mark, stay whole', async () => {
  const source = `export default () => {
    for (const byte of Buffer.from('Müller\\n')) process.stdout.write(Buffer.of(byte))
    return new Response(Buffer.from('\\ufeffa;b'))
  }`
  work.write({ 'bytes.ts': source })
  await work.ok('deploy bytes.ts --no-check')
  expect(await work.json('call bytes')).toMatchObject({ body: '\ufeffa;b' })
  await until(async () => (await work.run('logs bytes')).stdout.includes('Müller'), 'it is logged')
})

test('the log of a call that ends its instance has the exit code', async () => {
  work.write({ 'quit.ts': 'export default () => process.exit(5)' })
  const { url } = await work.json('deploy quit.ts --no-check')
  const id = (await fetch(url)).headers.get('fn-call-id')
  const log = async () => (await work.run(`logs ${id}`)).stdout
  await until(async () => (await log()).includes('ended: exit code 5'), 'the exit is logged')
})

test.each([
  ['config set job K=1', 'for the service or function, write default/job'],
  ['secrets list job', 'for the service or function, write default/job'],
  ['schedules add job 0 7 job.ts site 1-5', 'must be in quotes'],
  ['fns update job --timeout 301', 'between 1 and 300'],
  ['diff named', 'the name may contain'],
])('%s names the cause', async (line, text) => {
  work.write({ 'named/func.yaml': 'name: a%b\nimage: i\n' })
  expect(await work.fails(line)).toContain(text)
})

test("fnd's own API names the true limits", async () => {
  const post = async (url: string, body: string) => {
    const headers = { authorization: `Bearer ${fnd.root}` }
    return (await fetch(url, { method: 'POST', headers, body })).text()
  }
  const deploy = JSON.stringify({ app: 'a', name: 'f', image: 'i', memory: 9000 })
  expect(await post(`${fnd.url}/fnd/v1/deploys`, deploy)).toContain('between 1 and 8192')
  const batch = await post(`${job.invoke_url}/batch`, '{}\n'.repeat(callsMax + 1))
  expect(batch).toContain(`"A batch has at most ${callsMax} calls`)
})

test("fnd's own API names a field of the wrong type", async () => {
  const response = await fnd.send(fnd.root, 'POST /fnd/v1/deploys', {
    app: 3,
    name: 'f',
    image: 'i',
  })
  expect(response.body).toMatchObject({ message: 'Invalid JSON: app must be a string' })
})

test('a bare Redis port is told its loopback address', () => {
  expect(readConfig({}, { FND_REDIS_LISTEN: '7000' })).toMatchObject({
    errors: [expect.stringContaining('write 127.0.0.1:7000')],
  })
})

test("a REDIS_URL that hides fnd's own gets a warning", async () => {
  work.write({ 'redis.env': 'REDIS_URL=redis://cache.example', 'c.js': 'export default () => 1' })
  const notesOf = async (line: string) => (await work.run(`${line} --env-file redis.env`)).stderr
  expect(await notesOf('deploy c.js --app uncached')).not.toContain('REDIS_URL')
  await work.ok('apps create cached')
  await work.ok('redis enable cached')
  for (const line of ['deploy c.js --app cached', 'config set cached', 'secrets set cached/c']) {
    expect(await notesOf(line), line).toContain('warning: this REDIS_URL replaces')
  }
})

test.each([
  ['kept', '', true],
  ['dropped', ' --prune', false],
])('a project enables Redis, and its REDIS_URL is %s', async (name, flags, isWarned) => {
  const write = (line: string) =>
    work.write({ [`${name}/app.yaml`]: `name: url-${name}\n${line}\nfunctions: {}` })
  write('config: { REDIS_URL: "redis://cache.example" }')
  await work.ok(`deploy ${name}`)
  write('redis: true')
  const { code, stderr } = await work.run(`deploy ${name}${flags}`)
  expect([code, stderr.includes('this REDIS_URL replaces')]).toEqual([0, isWarned])
})

test("a worker's fixed port is reported as moved, with the way to share it", async () => {
  work.write({
    'cache/Procfile': 'store: node store.js',
    'cache/store.js': "require('net').createServer().listen(11211, '127.0.0.1')",
  })
  await work.ok('deploy cache --memory 128 --no-check --no-wait')
  const note = /port 11211 was moved.*--tcp 11211/
  await until(async () => note.test(await work.ok('logs cache/cache')), 'the port is named')
})
