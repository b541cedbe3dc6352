/** The schedules that projects declare for other platforms, and which of them a deploy adopts. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { buildBundleContent, type CodeOptions } from '../../src/bundler/content.ts'
import { type Adoption, planAdoption } from '../../src/cli/deploy/plan/schedules.ts'
import { type Files, treeMaker } from '../files.ts'

const tree = treeMaker()

async function declaredIn(files: Files, path: string, options: CodeOptions = {}) {
  const dir = tree({ 'package.json': '{}', ...files })
  return (await buildBundleContent(join(dir, path), options)).schedules ?? []
}

async function deploy(...args: Parameters<typeof declaredIn>) {
  const { annotations, notes } = planAdoption({ declared: await declaredIn(...args), stored: {} })
  return { adopted: Object.values(annotations), notes }
}

const handler = 'export default (request: Request) => new Response(request.url)\n'
const leftOut = (text: string) => expect.stringMatching(new RegExp(`^left out: .*${text}`))

test("wrangler's crons are adopted as written, unless they are invalid", async () => {
  const files = {
    'wrangler.toml': 'main = "w.ts"\n[triggers]\ncrons = ["0 9 * * 2", "61 * * * *"]',
    'w.ts': handler,
    'other.ts': handler,
  }
  expect(await deploy(files, '.')).toEqual({
    adopted: [{ cron: '0 9 * * 2', platform: 'cloudflare' }],
    notes: [leftOut('"61 .* in wrangler.toml, because it has an invalid cron')],
  })
  expect((await deploy(files, 'other.ts')).adopted).toEqual([])
})

const vercel = (...paths: string[]) => ({
  'vercel.json': JSON.stringify({ crons: paths.map(path => ({ path, schedule: '0 5 * * *' })) }),
})
const getOf = (path: string) => ({ cron: '0 5 * * *', method: 'GET', path, platform: 'vercel' })

test.each([
  'api/clean.ts',
  'api/clean/index.ts',
  'pages/api/clean.ts',
  'src/app/(jobs)/api/clean/route.ts',
  'src/routes/api/clean/+server.ts',
])("%s gets Vercel's cron for its own path", async file => {
  const files = { ...vercel('/api/clean?days=7', '/api/mail'), [file]: handler }
  expect(await deploy(files, file)).toEqual({
    adopted: [getOf('/api/clean?days=7')],
    notes: [leftOut('for /api/mail in vercel.json')],
  })
})

test.each([
  ['an app', {}],
  ['a web service', { start: 'node server.js' }],
])("%s gets Vercel's crons, except those of separate functions", async (_, options) => {
  const files = { ...vercel('/api/clean', '/api/mail'), 'index.ts': handler, 'api/mail.js': '' }
  expect(await deploy(files, '.', options)).toEqual({
    adopted: [getOf('/api/clean')],
    notes: [leftOut('for /api/mail')],
  })
})

test('a damaged vercel.json fails a deploy only if it may hold a schedule', async () => {
  expect(await declaredIn({ 'vercel.json': '{', 'a.ts': handler }, 'a.ts')).toEqual([])
  const files = { 'vercel.json': '{"crons": [{"schedule": }', 'a.ts': handler }
  await expect(declaredIn(files, 'a.ts')).rejects.toThrow('cannot parse')
})

const digest = 'netlify/functions/digest.mts'
const inConfig = `${handler}export const config: object = {\n  schedule: '0 1,13 * * *',\n}\n`

test.each<[string, Files]>([
  ['an exported config', { [digest]: inConfig }],
  [
    'netlify.toml',
    { [digest]: handler, 'netlify.toml': '[functions.digest]\nschedule = "0 1,13 * * *"' },
  ],
  [
    'a wrapper',
    {
      [digest]: `import { schedule } from '@netlify/functions'
        export const handler = schedule('0 1,13 * * *', () => ({ statusCode: 200 }))`,
      'node_modules/@netlify/functions/index.js': 'exports.schedule = (_, handler) => handler',
    },
  ],
])("Netlify's schedule in %s belongs to its function, not to the site", async (_, files) => {
  expect(await deploy(files, digest)).toEqual({
    adopted: [{ cron: '0 1,13 * * *', method: 'POST', platform: 'netlify' }],
    notes: [],
  })
  expect(await deploy(files, '.', { start: 'node server.js' })).toEqual({
    adopted: [],
    notes: [leftOut('for the function digest')],
  })
})

test.each([
  [`${handler}export const config = { schedule: process.env.CRON }`, [leftOut('computed')]],
  [`${handler}// export const config = { schedule: '@daily' }`, []],
  [`${handler}export const config = { backup: { schedule: '@daily' } }`, []],
  [`export const config = { schedule: '@daily' }\nBun.serve({ fetch() {} })`, []],
])('code %# has no schedule to adopt', async (code, notes) => {
  expect(await deploy({ 'a.ts': code }, 'a.ts')).toEqual({ adopted: [], notes })
})

const fields = { cron: '0 9 * * 2', platform: 'cloudflare' } as const
const declared = [{ name: 'new', file: 'wrangler.toml', fields }]
const [added, former] = ['fnd.io/schedule.new', 'fnd.io/schedule.former']
const own = { 'fnd.io/schedule.own': { cron: '0 9 * * mon' } }

test.each<[string, Omit<Adoption, 'declared'>, object, string?]>([
  ['removes what is gone', { stored: { [former]: fields } }, { [former]: '', [added]: fields }],
  ['yields to the same schedule', { stored: own }, {}, 'your schedule own replaces it'],
  ['replaces one that is pruned', { stored: own, isPruned: true }, { [added]: fields }],
  ['names an obstacle', { stored: {}, obstacle: 'a node is old' }, {}, 'a node is old'],
  [
    'changes nothing for a canary',
    { stored: { [former]: fields }, isStaged: true },
    { [former]: fields },
    'does not get all calls',
  ],
])('adoption %s', (...[, adoption, annotations, reason]) => {
  expect<object>(planAdoption({ ...adoption, declared })).toEqual({
    annotations,
    notes: reason === undefined ? [] : [leftOut(reason)],
  })
})
