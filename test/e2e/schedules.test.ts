/** Schedules through the compiled command line: their requests, controls and adoption. */
import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { WireCall } from '../../src/wire/calls.ts'
import { cli } from '../cluster-e2e/local-cluster.ts'
import { Workspace } from '../deploy/workspace.ts'
import { shared } from '../shared.ts'
import { until } from '../until.ts'
import { type Deployed, sharedFnd } from './fnd.ts'
import { enqueue, Observer, waitForResult } from './queued.ts'

const observer = shared(new Observer())
const fnd = sharedFnd()

const show = `async request => Response.json({
  method: request.method,
  url: request.url,
  headers: Object.fromEntries(request.headers),
  body: await request.text(),
})`

async function schedules(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await cli(fnd, 'schedules', ...args)
  expect(code, stderr).toBe(0)
  return stdout
}

function store({ id }: Deployed, name: string, value: object | null) {
  return fnd.api('PUT', `/v2/fns/${id}`, { annotations: { [`fnd.io/schedule.${name}`]: value } })
}

async function listOf(path: string): Promise<{ fn_id: string; name: string; paused?: true }[]> {
  const { items } = await fnd.api('GET', '/fnd/v1/schedules')
  return items.filter((one: { function: string }) => one.function === path)
}

/** Runs a function's only schedule, and returns what the function saw. */
async function requestOf(path: string) {
  const [{ fn_id = '', name = '' } = {}] = await listOf(path)
  const headers = { authorization: `Bearer ${fnd.token}` }
  const url = `${fnd.url}/fnd/v1/fns/${fn_id}/schedules/${name}/run`
  const location = (await fetch(url, { method: 'POST', headers })).headers.get('location')
  return (await (await fetch(`${location}/response?wait=40`)).json()) as { body: string }
}

test.each([
  ['module', `export default { fetch: ${show} }`],
  ['server', `Bun.serve({ port: 3000, fetch: ${show} })`],
])('a %s gets the method, path, headers and exact body', async (name, source) => {
  const fn = await fnd.deploy(name, { source })
  const body = `{"id":12345678901234567890,"price":1.10,"text":"${'x'.repeat(2000)}"}`
  const request = ['-X', 'put', '--path', '/jobs/a?b=1', '-H', 'Host: shop.example', '-d', body]
  expect(await schedules('add', name, '0 7 1 1 *', ...request, '-H', 'X-Job: a')).toMatch(
    /: at 07:00, .*January.*\n +starts next: (.{8}-01-01 07:00:00(, |\n)){3} +sends PUT/,
  )
  expect(await requestOf(`e2e/${name}`)).toMatchObject({
    method: 'PUT',
    url: 'http://shop.example/jobs/a?b=1',
    body,
    headers: {
      'content-type': 'application/json',
      'x-job': 'a',
      'fnd-schedule': '1',
      'fnd-schedule-cron': '0 7 1 1 *',
      'fnd-schedule-http': '1',
      'fnd-attempt': '1',
    },
  })

  await store(fn, '1', { cron: '0 7\n1 1 *', headers: { 'X-Job': 'b' } })
  const plain = await requestOf(`e2e/${name}`)
  expect(plain).toMatchObject({
    method: 'POST',
    headers: { 'x-job': 'b', 'fnd-schedule-cron': '0 7 1 1 *' },
  })
  expect(plain).not.toHaveProperty('headers.fnd-schedule-http')
})

test('a removal cancels the starts that piled up, and no other call', async () => {
  const fn = await observer.deploy(fnd, 'slow', { 'max-running': 1 })
  const calls = async (): Promise<WireCall[]> =>
    (await fnd.api('GET', `/fnd/v1/calls?fn_id=${fn.id}`)).items
  const countOf = async (state: string) => (await calls()).filter(one => one.state === state).length
  const often = { cron: '* * * * * *', body: { hold: true } }
  await store(fn, 'first', often)
  const [running] = await observer.waitForEvents(1, 'first', 'fnd-schedule')
  const other = await enqueue(fn.url)
  await store(fn, 'second', { ...often, overlap: 'queue' })
  // The other call, two of `second`, and at least one of `first`.
  await until(async () => (await countOf('waiting')) >= 5, 'starts pile up', 40_000)

  expect(await schedules('pause', 'slow', 'first')).toMatch(/paused.*\n\d+ queued calls will/s)
  expect(await schedules('rm', 'slow', 'first')).toMatch(
    /\ncancelled \d+ waiting calls?\n1 running call will finish/,
  )
  await fnd.api('POST', `/fnd/v1/fns/${fn.id}/schedules/second/pause`)
  await store(fn, 'second', null)
  await until(async () => (await countOf('waiting')) === 1, 'the leader cancels the others')
  observer.release(running?.headers['fn-call-id'] ?? '')
  await observer.waitForEvents(1, other.id)
  await until(async () => (await countOf('done')) === 2, 'the running call finishes')
  expect(observer.of('second', 'fnd-schedule')).toEqual([])
})

test('a project keeps a pause, and is exported with all fields and digits', async () => {
  using work = new Workspace(fnd, {
    'job.js': `export default { fetch: ${show} }`,
    'app.yaml': `name: books
functions:
  job:
    code: job.js
    schedules:
      close:
        cron: "0 3 1 1 *"
        method: patch
        path: /close
        headers: { X-Token: "$\{TOKEN}", X-Text: "$$\{TEXT}" }
        overlap: skip
        body: [12345678901234567890, 0.10000000000000000001, +007, .5, 0xff, "1", { a: 1.0 }]
`,
  })
  const env = { TOKEN: 'abc' }
  expect(await work.ok('deploy', { env })).toContain('schedule close of books/job: at 03:00')
  expect(await requestOf('books/job')).toMatchObject({
    method: 'PATCH',
    headers: { 'x-token': 'abc', 'x-text': `$\{TEXT}` },
    body: '[12345678901234567890,0.10000000000000000001,7,0.5,255,"1",{"a":1.0}]',
  })
  expect(await work.ok('schedules pause books/job')).toContain('paused')
  expect(await work.ok('deploy --prune', { env })).toStartWith('books: no changes')
  await work.ok('export out --app books')
  expect(readFileSync(join(work.dir, 'out/books/job/func.yaml'), 'utf8')).toContain('paused: true')
  expect(await work.ok('diff out --prune')).toBe('books: no changes\n')
  expect(await work.json('schedules resume books/job')).toMatchObject({
    meaning: expect.stringMatching(/^at 03:00/),
    next_starts: Array(3).fill(expect.stringMatching(/-01-01T03:00:00/)),
  })
  expect(await listOf('books/job')).not.toHaveProperty('0.paused')
})

test("Vercel's cron calls its GET route with the secret, until it is removed", async () => {
  const crons = [{ path: '/api/clean?days=7', schedule: '0 5 1 1 *' }]
  using work = new Workspace(fnd, {
    'api/clean.js': `export const GET = ${show}`,
    'vercel.json': JSON.stringify({ crons }),
  })
  expect(await work.ok('deploy api/clean.js')).toContain('sends GET /api/clean?days=7')
  await work.ok('secrets set default/clean CRON_SECRET=unguessable')
  expect(await requestOf('default/clean')).toMatchObject({
    url: 'http://localhost/api/clean?days=7',
    headers: { authorization: 'Bearer unguessable' },
  })
  work.write({ 'vercel.json': '{}' })
  expect(await work.ok('deploy api/clean.js')).toMatch(/schedule vercel-\w+ of .* is removed/)
  expect(await listOf('default/clean')).toEqual([])
})

test('a schedule without a method says that it posts, and a 405 names the fix', async () => {
  await fnd.deploy('cleanup', { source: "export const GET = () => new Response('cleaned')" })
  expect(await schedules('add', 'cleanup', '@yearly')).toContain('a GET route needs the method GET')
  const id = (await schedules('run', 'cleanup')).trim()
  expect((await waitForResult(fnd, { id })).attempts).toMatchObject([
    { status: 405, error: expect.stringContaining('fnd schedules add -X GET') },
  ])
})

test("wrangler's cron runs scheduled() with the expression as written", async () => {
  using work = new Workspace(fnd, {
    'wrangler.toml': 'main = "w.js"\n[triggers]\ncrons = ["0 9 * 2 2#1"]',
    'w.js': `export default {
      fetch: () => new Response('home'),
      scheduled: ({ cron }) => fetch('${observer.hook}', { method: 'POST', body: cron }),
    }`,
  })
  expect(await work.ok('deploy . --app edge --name site')).toMatch(/starts next: Mon \d{4}-02-0/)
  await work.ok(`calls result ${(await work.ok('schedules run edge/site')).trim()}`)
  const hooks = observer.events.filter(({ event }) => event === 'hook')
  expect(hooks.map(({ body }) => body)).toEqual(['0 9 * 2 2#1'])
})

test("Netlify's scheduled function is adopted in a project, and told its next run", async () => {
  using work = new Workspace(fnd, {
    'digest.js': `export default ${show}\nexport const config = { schedule: '@yearly' }`,
    'app.yaml': `name: news
functions:
  digest: { code: digest.js }
  quiet: { code: digest.js, schedules: {} }
`,
  })
  const { stdout, stderr } = await work.run('deploy')
  expect(stdout).toContain('schedule netlify of news/digest')
  expect(stderr).toContain('quiet: left out: the schedule "@yearly" in digest.js')
  expect(await listOf('news/quiet')).toEqual([])
  expect((await requestOf('news/digest')).body).toMatch(/^\{"next_run":"\d{4}-01-01T00:00:00/)
})
