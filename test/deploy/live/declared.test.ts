/** A deploy removes what its project has dropped, and keeps what was given by hand. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { until } from '../../until.ts'
import { openWorkspace } from '../in-process-workspace.ts'
import { page, site, visit } from './sites.ts'

setDefaultTimeout(120_000)
const { fnd, work } = await openWorkspace({ 'job.js': 'export default () => 1' })
const job = (more: object): object => ({ code: '../job.js', ...more })
const nightly = '0 3 * * *'

function write(name: string, functions: object): void {
  work.write({ [`${name}/app.yaml`]: JSON.stringify({ name, functions }) })
}

async function deploy(name: string, functions: object, flags = ''): Promise<string> {
  write(name, functions)
  return work.ok(`deploy ${name}${flags}`)
}

async function schedulesOf(app: string): Promise<string[]> {
  const all: { function: string; name: string }[] = await work.json('schedules list')
  return all
    .filter(one => one.function.startsWith(`${app}/`))
    .map(one => `${one.function.split('/')[1]} ${one.name}`)
    .sort()
}

async function triggersOf(app: string): Promise<string[]> {
  const all: { name: string }[] = await work.json(`triggers list ${app}`)
  return all.map(one => one.name).sort()
}

test('a schedule goes with its name in the file, or with its function', async () => {
  await deploy('timed', { a: job({ schedules: { charge: nightly } }) })
  await work.ok('schedules add timed/a @daily --name manual')
  const renamed = { a: job({ schedules: { billing: nightly } }) }
  expect(await deploy('timed', renamed)).toContain('schedule.charge removed')
  expect(await schedulesOf('timed')).toEqual(['a billing', 'a manual'])
  expect(await work.ok('diff timed')).toContain('no changes')

  await work.ok('rollback timed')
  expect(await schedulesOf('timed')).toEqual(['a charge', 'a manual'])
  await deploy('timed', renamed)
  expect(await schedulesOf('timed')).toEqual(['a billing', 'a manual'])

  // The name is free again, so a schedule that gets it by hand stays.
  await work.ok('schedules add timed/a @hourly --name charge')
  await deploy('timed', { b: job({ schedules: { billing: nightly } }) })
  expect(await schedulesOf('timed')).toEqual(['a charge', 'a manual', 'b billing'])
  await deploy('timed', { b: job({}) })
  expect(await schedulesOf('timed')).toEqual(['a charge', 'a manual'])
})

test('without a record, only a schedule that a new one repeats goes', async () => {
  await deploy('older', { a: job({}) })
  await work.ok('schedules add older/a @daily --name charge')
  await work.ok('schedules add older/a @hourly --name manual')
  await deploy('older', { a: job({ schedules: { billing: '@daily' } }) })
  expect(await schedulesOf('older')).toEqual(['a billing', 'a manual'])
})

test('a renamed schedule goes on while its deploy does not serve, and comes back', async () => {
  const counts = "response.end(String(request.url === '/tick' ? ++n : n))"
  const web = (name: string) => ({
    web: {
      code: 'web',
      memory: 128,
      schedules: { [name]: { cron: '* * * * * *', path: '/tick' } },
    },
  })
  const ticks = async () => Number((await visit(`${fnd.url}/t/failed/web/`)).split(' ')[1])
  work.write(site('failed/web', counts, 'let n = 0'))
  await deploy('failed', web('old'))
  work.write({ 'failed/web/a.js': 'process.exit(1)' })
  write('failed', web('new'))
  await work.fails('deploy failed --no-check')
  const before = await ticks()
  await until(async () => (await ticks()) > before + 1, 'the former schedule runs')
  await work.ok('rollback failed/web v1')
  expect(await schedulesOf('failed')).toEqual(['web old'])
  await work.ok('apps rm failed --recursive --yes')
})

test('a trigger goes with its entry in the file, but not because of a flag', async () => {
  const listing = (...names: string[]) => ({
    a: job({ triggers: names.map(name => ({ name, source: `/${name}` })) }),
  })
  await deploy('urls', { a: job({}) })
  await work.ok('triggers create urls/a manual')
  const said = await deploy('urls', listing('one', 'two'))
  expect(said.match(/trigger urls\/a\/a\b.*/g)).toEqual(['trigger urls/a/a: /a'])
  expect(await triggersOf('urls')).toEqual(['manual', 'one', 'two'])
  await deploy('urls', listing('one', 'two'), ' --no-trigger')
  expect(await triggersOf('urls')).toEqual(['manual', 'one', 'two'])
  await deploy('urls', listing('two'))
  expect(await triggersOf('urls')).toEqual(['manual', 'two'])
  await deploy('urls', { a: job({}) })
  expect(await triggersOf('urls')).toEqual(['manual'])
  await deploy('urls', listing())
  expect(await triggersOf('urls')).toEqual(['manual'])
})

test('a function that the file has dropped keeps only the triggers added by hand', async () => {
  await deploy('dropped', { a: job({}), b: job({}) })
  await work.ok('triggers create dropped/a manual')
  expect(await deploy('dropped', { b: job({}) })).toContain('- trigger dropped/a/a: /a')
  expect(await triggersOf('dropped')).toEqual(['b', 'manual'])
  expect(await deploy('dropped', { b: job({}) })).toContain('no changes')
  await work.ok('rollback dropped')
  expect(await triggersOf('dropped')).toEqual(['a', 'b', 'manual'])
  await deploy('dropped', { b: job({}) }, ' --prune')
  expect(await triggersOf('dropped')).toEqual(['b'])
})

test('--start is remembered, follows a rollback, and can be forgotten', async () => {
  const script = (word: string) => `#!/bin/sh\nWORD=${word} exec bun a.js`
  work.write({
    ...site('started', "response.end(process.env.WORD ?? 'detected')"),
    'started/one': script('one'),
    'started/two': script('two'),
  })
  const line = 'deploy started --name web --memory 128'
  const run = (...more: string[]) => work.okWith([...line.split(' '), ...more])
  const seen = () => visit(`${fnd.url}/t/started/web/`)
  await run('--start', 'sh one')
  await run('--start', 'sh two')
  await work.ok('rollback started/web')
  work.write({ 'started/note': 'a change' })
  expect(await run()).toContain("keeping --start 'sh one'")
  expect(await seen()).toBe('200 one')
  await run('--start', '')
  await run()
  expect(await seen()).toBe('200 detected')
})

test("a project keeps the flag's command, but not one that its file has dropped", async () => {
  const web = (more: object = {}) => ({ web: { code: 'web', memory: 128, ...more } })
  const seen = () => visit(`${fnd.url}/t/filed/web/`)
  work.write({
    ...page('filed/web', 'detected'),
    'filed/web/b.js': page('.', 'given')['./a.js'] ?? '',
  })
  write('filed', web())
  await work.okWith(['deploy', 'filed', '--start', 'bun b.js'])
  expect(await deploy('filed', web())).toContain('no changes')
  expect(await seen()).toBe('200 given')
  await deploy('filed', web({ start: 'bun b.js' }))
  await deploy('filed', web())
  expect(await seen()).toBe('200 detected')
})
