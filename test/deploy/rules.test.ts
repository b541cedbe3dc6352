// biome-ignore-all lint/suspicious/noTemplateCurlyInString: config refers to ports in this form
/** The rules judge the state that a change leaves, by whichever way it is reached. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import * as fc from 'fast-check'
import { inFieldWords } from '../../src/cli/project/field-words.ts'
import { seeded } from '../seed.ts'
import { openWorkspace } from './in-process-workspace.ts'

setDefaultTimeout(240_000)

const { fnd, work: user } = await openWorkspace({
  'web.ts': "export default () => 'one'",
  'two.ts': "export default () => 'two'",
  'db/Procfile': 'web: node db.js',
  'db/db.js': `require('net').createServer().listen(5432)
    require('http').createServer((_, response) => response.end()).listen(process.env.PORT)`,
})

async function appIdOf(name: string): Promise<string> {
  return (await fnd.ok(`GET /v2/apps?name=${name}`)).items[0].id
}

await user.ok('deploy two.ts --app other --no-check')
const otherFns = await fnd.ok(`GET /v2/fns?app_id=${await appIdOf('other')}`)
const otherImage: string = otherFns.items[0].image

/** The settings of the function `web`, in an app with Redis and a quota of 256 MiB. */
interface Wanted {
  readonly config: Readonly<Record<string, string>>
  readonly volume: string
  readonly memory: number
}

/** The refusal, or else the warnings, without the name of the app. */
type Verdict = string[]

let apps = 0

async function createApp(): Promise<string> {
  const app = `shop${++apps}`
  await fnd.ok('POST /v2/apps', { name: app })
  await user.ok(`redis enable ${app}`)
  return app
}

async function setQuota(app: string): Promise<void> {
  const annotations = { 'fnd.io/memory-quota': 256 }
  await fnd.ok(`PUT /v2/apps/${await appIdOf(app)}`, { annotations })
}

function verdictOf(output: string): Verdict {
  const text = output.replace(/\b(shop|copy)\d+/g, 'APP')
  const refusal = text.match(/The app APP needs.*/) ?? text.match(/^error.*/s)
  return [...new Set(refusal ?? text.match(/^warning:.*/gm))].sort()
}

async function runAll(...lines: string[]): Promise<Verdict> {
  let output = ''
  for (const line of lines) {
    const { stderr, code } = await user.run(line)
    if (code !== 0) return verdictOf(`error: ${stderr}`)
    output += stderr
  }
  return verdictOf(output)
}

const pairsOf = ({ config }: Wanted) => Object.entries(config).map(pair => pair.join('='))
const flagsOf = (wanted: Wanted) =>
  `--memory ${wanted.memory} --config ${pairsOf(wanted).join(' --config ')}`
const deploy = (app: string, file = 'web.ts') => `deploy ${file} --app ${app} --name web --no-check`

/** Each way starts from an app without functions. */
const ways: Record<string, (app: string, wanted: Wanted) => Promise<Verdict>> = {
  async flags(app, wanted) {
    await setQuota(app)
    return runAll(`${deploy(app)} ${flagsOf(wanted)} --volume ${wanted.volume}`)
  },
  async project(app, { config, volume, memory }) {
    await setQuota(app)
    const web = { code: '../web.ts', config, volumes: [volume], memory }
    user.write({ [`${app}/app.yaml`]: JSON.stringify({ name: app, functions: { web } }) })
    // The command line has its own warnings about the syntax of the file.
    const verdict = await runAll(`deploy ${app} --no-check`)
    return verdict.filter(line => !line.includes('app.yaml:'))
  },
  async 'fns update'(app, wanted) {
    await Promise.all([user.ok(deploy(app)), setQuota(app)])
    return runAll(`fns update ${app}/web ${flagsOf(wanted)} --volume ${wanted.volume}`)
  },
  async 'config set'(app, wanted) {
    await Promise.all([user.ok(deploy(app)), setQuota(app)])
    return runAll(
      `fns update ${app}/web --memory ${wanted.memory} --volume ${wanted.volume}`,
      `config set ${app}/web ${pairsOf(wanted).join(' ')}`,
    )
  },
  async rollback(app, wanted) {
    await user.ok(`${deploy(app)} ${flagsOf(wanted)}`)
    const [fn] = (await fnd.ok(`GET /v2/fns?app_id=${await appIdOf(app)}`)).items
    const config = Object.fromEntries(Object.keys(wanted.config).map(name => [name, '']))
    await fnd.ok(`PUT /v2/fns/${fn.id}`, { image: otherImage, config, memory: 128 })
    await setQuota(app)
    // A volume is no part of a version.
    return runAll(`fns update ${app}/web --volume ${wanted.volume}`, `rollback ${app}/web`)
  },
  async "Fn's API"(app, { config, volume, memory }) {
    await Promise.all([user.ok(deploy(app)), setQuota(app)])
    const [fn] = (await fnd.ok(`GET /v2/fns?app_id=${await appIdOf(app)}`)).items
    const annotations = { 'fnd.io/volumes': volume }
    const response = await fnd.send(fnd.root, `PUT /v2/fns/${fn.id}`, {
      config,
      memory,
      annotations,
    })
    if (response.status !== 200) return verdictOf(`error: ${response.body.message}`)
    return verdictOf(decodeURIComponent(response.headers.get('fnd-notices') ?? ''))
  },
}

const faults = { TYPO: '${tcp:dbb:5432}', SHORT: '${tcp:db}', REDIS_URL: 'redis://elsewhere' }
const states: fc.Arbitrary<Wanted> = fc.record({
  config: fc
    .subarray(Object.entries(faults))
    .map(some => ({ A: '1', ...Object.fromEntries(some) })),
  volume: fc.constantFrom('data', 'data.db'),
  memory: fc.constantFrom(128, 200, 300),
})

test('every way to a state gives the same refusal or warnings', async () => {
  const holds = fc.property(states, async wanted => {
    const isRefused = wanted.memory > 256
    const first = `shop${apps + 1}`
    const verdicts: Record<string, Verdict> = {}
    for (const [name, way] of Object.entries(ways))
      verdicts[name] = await way(await createApp(), wanted)
    // No backup holds a state that is refused.
    if (!isRefused) {
      await user.ok(`backup ${first}.backup`)
      verdicts.restore = await runAll(`restore ${first}.backup --app ${first} --as copy${apps}`)
    }
    const warnings = Object.keys(wanted.config).length - 1 + Number(wanted.volume === 'data.db')
    expect(verdicts.flags).toHaveLength(isRefused ? 1 : warnings)
    if (isRefused) expect(verdicts.flags?.[0]).toStartWith('The app APP needs 300 MiB')
    const { flags = [] } = verdicts
    for (const [name, verdict] of Object.entries(verdicts)) {
      // A project gets the same advice, with fields in place of flags.
      const expected = name === 'project' ? flags.map(text => inFieldWords(text)).sort() : flags
      expect({ [name]: verdict }).toEqual({ [name]: expected })
    }
  })
  const examples: [Wanted][] = [
    [{ config: { A: '1', ...faults }, volume: 'data.db', memory: 200 }],
    [{ config: { A: '1' }, volume: 'data', memory: 300 }],
  ]
  // Only the soak has rounds for random states beyond these.
  await fc.assert(holds, { ...seeded(examples.length), examples, endOnFailure: true })
})

test('a reference is checked in any config or secret, and when its port goes away', async () => {
  await user.ok('deploy db --app refs --name db --tcp 5432 --no-check')
  await user.ok(deploy('refs'))
  for (const place of ['config set refs', 'secrets set refs', 'secrets set refs/web']) {
    const [warning, ...others] = await runAll(`${place} URL=pg://me:hidden@\${tcp:dbb:5432}`)
    expect(warning, place).toEndWith(
      'has ${tcp:dbb:5432}, but the app has no service dbb with --tcp 5432',
    )
    expect([warning?.includes('hidden'), others]).toEqual([false, []])
    expect(await runAll(`${place} URL=pg://\${tcp:db:5432}`)).toEqual([])
  }
  await user.ok('backup refs.backup')
  const restored = await runAll('restore refs.backup --app refs --as copy0')
  // The app has a private port, which only a node with a firewall can close.
  expect(restored.filter(one => !one.includes('cannot be isolated'))).toEqual([])
  expect(await runAll('fns delete refs/db')).toEqual([
    expect.stringContaining('warning: URL of the app refs has ${tcp:db:5432}'),
    expect.stringContaining('warning: the secret URL of the app refs has'),
    expect.stringContaining('warning: the secret URL of web has'),
  ])
})

test('a volume or a private port ends a canary, which does not come back', async () => {
  for (const [name, flag] of Object.entries({ kept: '--volume data', port: '--tcp 5432' })) {
    const line = `deploy db --app canary --name ${name} --no-check`
    await user.ok(line)
    await user.ok(`${line} --config NEW=1 --traffic 50`)
    const { stdout, stderr } = await user.run(`fns update canary/${name} ${flag} --json`)
    expect(stderr).toContain(`warning: the canary of ${name} has ended`)
    const { id } = JSON.parse(stdout)
    const annotations = { 'fnd.io/volumes': '', 'fnd.io/tcp': '' }
    const response = await fnd.send(fnd.root, `PUT /v2/fns/${id}`, { annotations })
    expect([response.status, response.headers.get('fnd-notices') ?? '']).toEqual([
      200,
      expect.not.stringContaining('canary%20of'),
    ])
    const { items } = await fnd.ok(`GET /fnd/v1/fns/${id}/versions`)
    expect(items).toMatchObject([{ percent: 0 }, { percent: 100 }])
  }
})

test('a rollback gets a warning for what a deploy is refused', async () => {
  await user.ok(deploy('back'))
  await user.ok(`${deploy('back', 'db')} --tcp 5432`)
  expect(await user.fails(deploy('back'))).toContain('web has no start command')
  expect((await user.run('rollback back/web v1')).stderr).toContain(
    'warning: web may not work: web has no start command',
  )
})
