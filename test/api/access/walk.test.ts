/** Every route, with every role, inside and outside the token's app. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { Elysia } from 'elysia'
import { until } from '../../until.ts'
import { openApi } from '../harness.ts'
import { type Sample, samples } from './routes.ts'
import { openServer, type Server, tarOf, treeOf } from './server.ts'

setDefaultTimeout(120_000)

const permitted: Record<string, readonly string[]> = {
  admin: ['token', 'invoke', 'read', 'deploy', 'admin'],
  deploy: ['token', 'invoke', 'read', 'deploy'],
  invoke: ['token', 'invoke'],
  read: ['token', 'read'],
}
const callers = [
  ...['read', 'invoke', 'deploy'].map(role => ({ name: `own-${role}`, role, app: 'shop' })),
  ...Object.keys(permitted).map(role => ({ name: `all-${role}`, role, app: undefined })),
]
/** These change nothing on a single node without ACME or a pause, or are work on calls. */
const unrecorded = [
  'POST /fnd/v1/queue/resume',
  'DELETE /fnd/v1/nodes/1',
  'POST /fnd/v1/leave',
  'DELETE /fnd/v1/join-tokens/unknown',
  'POST /fnd/v1/certificates/shop.example/renew',
  'DELETE /tasks',
]

let server: Server
const tokens = new Map<string, string>()
const apps = new Map<string, Record<string, string>>()
const tree = treeOf({ 'a.txt': 'a' })
const newTar = await tarOf('new')
const tars = { shop: await tarOf('shop'), rival: await tarOf('rival') }
const key = { 'fnd-invoke-key': 'SECRET-invoke-key-0123' }
const detached = { 'fn-invoke-type': 'detached' }
let count = 0
let loginCode = ''

beforeAll(async () => {
  server = await openServer()
  for (const { name, role, app } of callers) tokens.set(name, await server.token(name, role, app))
  for (const app of ['shop', 'rival'] as const) {
    await server.ok(`PUT /fnd/v1/bundles/${tars[app].hash}`, tars[app].bytes)
    await seed(app)
  }
  // Seeding again leaves a deleted function behind.
  await seed('rival')
})
afterAll(() => server.close())

async function removeApp(app: string): Promise<void> {
  await server.send(server.root, `DELETE /v1/apps/${app}`)
}

/** Every value that `read` must not see contains SECRET. The paused queue starts no instance. */
async function seed(app: 'shop' | 'rival'): Promise<void> {
  await removeApp(app)
  const { image, hash } = tars[app]
  const config = { KEY: 'SECRET-CONFIG' }
  const schedule = { cron: '0 0 1 1 *', body: 'SECRET-BODY', headers: { Key: 'SECRET-HEADER' } }
  const annotations = {
    'fnd.io/paused': true,
    'fnd.io/schedule.s': { ...schedule, path: '/run?key=SECRET' },
    'fnd.io/on-failure': 'https://hooks.invalid/SECRET-HOOK',
  }
  const triggers = ['/f', '/'].map((source, at) => ({ name: `t${at}`, source }))
  const guarded = { 'fnd.io/jwt-key': 'SECRET-JWT', 'fnd.io/headers': { Key: ['SECRET'] } }
  const { functions } = await server.ok('POST /fnd/v1/projects', {
    name: app,
    config,
    annotations: { 'fnd.io/invoke-key': key['fnd-invoke-key'] },
    functions: [
      { name: 'f', image, config, annotations, triggers },
      { name: 'jwt', image, annotations: guarded },
    ],
  })
  const [{ fn, trigger }] = functions
  const enqueue = async () =>
    (await server.ok(`POST /invoke/${fn.id}`, 'SECRET-CALL', { ...key, ...detached })).call_id
  const [waiting, cancelled] = await Promise.all([enqueue(), enqueue()])
  await server.ok(`DELETE /fnd/v1/calls/${cancelled}`)
  const ids = { appId: fn.app_id, fn: fn.id, trigger: trigger.id, waiting, cancelled }
  apps.set(app, { ...ids, app, image, hash, deletedFn: apps.get(app)?.fn ?? '' })
}

function fill(text: string, app: string): string {
  const values: Record<string, string> = {
    ...apps.get(app),
    unique: `u${count++}`,
    newHash: newTar.hash,
    treeHash: tree.hash,
    host: new URL(server.url).host,
    code: loginCode,
  }
  return text.replace(/\{(\w+)\}/g, (_, name) => values[name] ?? expect.unreachable(name))
}

async function send([line, , body]: Sample, token: string, app: string) {
  const isTree = line.includes('{treeHash}')
  const given = body && JSON.parse(fill(JSON.stringify(body), app))
  const tar = line.includes('{newHash}') ? newTar.bytes : undefined
  const payload = isTree ? tree.framesOf([...tree.objects.keys()]) : (tar ?? given)
  for (;;) {
    const response = await server.send(token, fill(line, app), payload, detached)
    if (!isTree || !response.body.missing?.length) return response
  }
}

/** Restores what an earlier request used up, so that this one has something to change. */
async function prepare(line: string, app: 'shop' | 'rival'): Promise<void> {
  if (/^POST \/v[12]\/apps$/.test(line)) return removeApp(app)
  if (line.startsWith('DELETE') && line.includes('/registries/')) {
    await server.ok(fill(line.replace('DELETE', 'PUT'), app), { username: 'u', password: 'p' })
  }
  if (!line.includes('{deletedFn}')) return
  await seed(app)
  const list = fill('GET /fnd/v1/calls?state=failed&fn_id={deletedFn}', app)
  await until(async () => (await server.ok(list)).items.length > 0, 'a call has failed')
}

function usesUp(line: string): boolean {
  return /^(DELETE \/v[12]|DELETE.*(calls|schedules)|POST \/v[12]\/apps$|POST.*calls\/)/.test(line)
}

function refusalOf([, access]: Sample, caller: (typeof callers)[number], app: string) {
  const [need = '', reach] = access.split(' ')
  if (need === 'open') return undefined
  if (!permitted[caller.role]?.includes(need)) return { status: 403, text: `needs ${need}` }
  if (caller.app === undefined || reach === 'any') return undefined
  if (reach !== 'all' && app === caller.app) return undefined
  return reach === 'code' ? { status: 404, text: '' } : { status: 403, text: 'to the app shop' }
}

test('there is a sample for every route that the node serves', async () => {
  const { paths } = await server.ok('GET /fnd/openapi.json')
  const lines = samples.map(([line]) => line.replace(/\?.*/, ''))
  const missing = Object.entries<object>(paths).flatMap(([path, methods]) => {
    const pattern = path.replace('{path}', '.+').replace(/\{\w+\}/g, '[^/]+')
    const names = 'options' in methods ? ['post'] : Object.keys(methods)
    const all = names.map(name => new RegExp(`^${name.toUpperCase()} ${pattern}$`))
    return all.filter(one => !lines.some(line => one.test(line)))
  })
  expect(Object.keys(paths).length).toBeGreaterThan(60)
  expect(missing).toEqual([])
})

test('a route that is missing from the table is refused, even for the admin token', async () => {
  await using api = await openApi({ extra: [new Elysia().get('/fnd/v1/new', () => 'reached')] })
  const { status, body } = await api.call('GET', '/fnd/v1/new')
  expect([status, body.message]).toEqual([403, expect.stringContaining('no access rule')])
})

test.each(samples.map(sample => [sample[0], sample] as const))('%s', async (line, sample) => {
  const [need, reach] = sample[1].split(' ')
  if (line.endsWith('/sessions')) {
    loginCode = (await server.ok('POST /fnd/v1/sessions/links')).url.split('=')[1]
  }
  const anonymous = await send(sample, '', 'shop')
  expect(anonymous.status).toBe(need === 'open' ? 200 : 401)
  if (need === 'open') return
  const isWrite = !/^(GET|HEAD)/.test(line) || line.endsWith('/backup')
  for (const caller of callers) {
    const hasApp = reach === 'app' || reach === 'code'
    for (const app of caller.app && hasApp ? (['rival', 'shop'] as const) : (['shop'] as const)) {
      const refusal = refusalOf(sample, caller, app)
      const isChange = isWrite && refusal === undefined && need !== 'invoke'
      if (isChange) await prepare(line, app)
      const [before] = isChange ? await server.audit(`actor=${caller.name}`) : []
      const { status, text } = await send(sample, tokens.get(caller.name) ?? '', app)
      const who = `${caller.name} in ${app}: ${status} ${text.slice(0, 300)}`
      if (refusal === undefined) expect([401, 403, 500], who).not.toContain(status)
      else {
        expect(status, who).toBe(refusal.status)
        if (!line.startsWith('HEAD')) expect(text, who).toContain(refusal.text)
      }
      if (caller.role === 'read') expect(text, who).not.toMatch(/SECRET|@v\d+-[\da-f]/)
      const { app: name, ...others } = apps.get('rival') ?? {}
      const hidden = [...Object.values(others), app === 'rival' ? '' : name].filter(Boolean)
      if (caller.app)
        expect(
          hidden.filter(one => text.includes(one ?? '')),
          who,
        ).toEqual([])
      if (!isChange) continue
      const records = await server.audit(`actor=${caller.name}`)
      const added = records.filter(one => one.id > (before?.id ?? 0) && one.action !== 'refused')
      expect(added.length > 0, who).toBe(!unrecorded.includes(line))
      expect(JSON.stringify(added)).not.toContain('SECRET')
      if (hasApp) expect(added[0]?.app, who).toBe(app)
      if (usesUp(line)) await seed(app)
    }
  }
})
