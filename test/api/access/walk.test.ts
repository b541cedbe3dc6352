/** Every route, with every role, inside and outside the token's app. */
import { beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { Elysia } from 'elysia'
import { adminRoutes } from '../../../src/wire/routes.ts'
import { openApi } from '../harness.ts'
import { type Sample, samples } from './routes.ts'
import { createSampleApps, type SampleApps, usesUp } from './sample-apps.ts'
import { serverOfFile } from './server.ts'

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
  'POST /fnd/v1/fns/{fn}/certificates',
  'DELETE /tasks',
  'POST /fnd/v1/fns/{fn}/test',
  'POST /fnd/v1/fns/{fn}/exec/1-unknown/input',
  // The changes that are made under a lock have records of their own.
  'POST /fnd/v1/deploy-locks/{app}',
  'PUT /fnd/v1/deploy-locks/{app}/unknown',
  'DELETE /fnd/v1/deploy-locks/{app}/unknown',
  // These change no app, and only make a rollback do less.
  'POST /fnd/v1/deploy-attempts/{app}',
  'DELETE /fnd/v1/deploy-attempts/{app}/unknown',
  'DELETE /fnd/v1/fns/{fn}/deploy-attempt',
]

/** These routes have something to change or show only after another sample. */
const prerequisites: readonly (readonly [RegExp, string])[] = [
  [/^PUT .*\/redis$/, 'DELETE /fnd/v1/apps/{appId}/redis'],
  [/\/redis/, 'PUT /fnd/v1/apps/{appId}/redis'],
  [/\/(drain|readyz)$|^DELETE \/1\/lb/, 'POST /fnd/v1/nodes/1/undrain'],
  [/\/undrain$|^PUT \/1\/lb/, 'POST /fnd/v1/nodes/1/drain'],
  [/^POST .*\/tokens$/, 'DELETE /fnd/v1/tokens/spare'],
  [/\/tokens\/spare$/, 'POST /fnd/v1/tokens'],
  [/^DELETE .*\/join-tokens$/, 'POST /fnd/v1/token'],
  [/^(?!PUT).*\/webhook/, 'PUT /fnd/v1/webhook'],
]

const server = await serverOfFile()
const tokens = new Map<string, string>()
let sampleApps: SampleApps

beforeAll(async () => {
  for (const { name, role, app } of callers) tokens.set(name, await server.token(name, role, app))
  sampleApps = await createSampleApps(server)
})

function refusalOf([, access]: Sample, caller: (typeof callers)[number], app: string) {
  const [need = '', reach] = access.split(' ')
  if (need === 'open') return undefined
  if (!permitted[caller.role]?.includes(need)) return { status: 403, text: `needs ${need}` }
  if (caller.app === undefined || reach === 'any') return undefined
  if (reach !== 'all' && app === caller.app) return undefined
  return reach === 'code' ? { status: 404, text: '' } : { status: 403, text: 'to the app shop' }
}

async function sendPrerequisite(line: string): Promise<void> {
  const [, wanted] = prerequisites.find(([pattern]) => pattern.test(line)) ?? []
  const sample = samples.find(([one]) => one === wanted)
  if (sample !== undefined) await sampleApps.send(sample, server.root, 'shop')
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

test('the node serves every route that is defined', async () => {
  const { paths } = await server.ok('GET /fnd/openapi.json')
  const unserved = Object.keys(adminRoutes).filter(key => {
    const [method = '', path = ''] = key
      .replace(/:(\w+)/g, '{$1}')
      .replace('*', '{path}')
      .split(' ')
    return paths[path]?.[method.toLowerCase()] === undefined
  })
  expect(unserved).toEqual(['POST /fnd/v1/cluster/note'])
})

test('a route that is missing from the table is refused, even for the admin token', async () => {
  await using api = await openApi({ extra: [new Elysia().get('/fnd/v1/new', () => 'reached')] })
  const { status, body } = await api.call('GET', '/fnd/v1/new')
  expect([status, body.message]).toEqual([403, expect.stringContaining('no access rule')])
})

test.each(samples.map(sample => [sample[0], sample] as const))('%s', async (line, sample) => {
  const [need, reach] = sample[1].split(' ')
  const { apps, seed, send, prepare } = sampleApps
  await sendPrerequisite(line)
  if (need === 'open') await prepare(line, 'shop')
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
      const [before] = isChange ? await server.audit(`actor=${caller.name}`, 1) : []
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
      const records = await server.audit(`actor=${caller.name}`, 10)
      const added = records.filter(one => one.id > (before?.id ?? 0) && one.action !== 'refused')
      expect(added.length > 0, who).toBe(!unrecorded.includes(line))
      expect(JSON.stringify(added)).not.toContain('SECRET')
      if (hasApp && !unrecorded.includes(line)) expect(added[0]?.app, who).toBe(app)
      if (usesUp(line)) await seed(app)
    }
  }
})
