import { Database } from 'bun:sqlite'
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { salvageState } from '../../../src/store/damage/salvage-state.ts'
import { SecretBox } from '../../../src/store/secrets.ts'
import { ownerOfSecret } from '../../../src/store/state/kinds/secrets/secrets.ts'
import { imagesSql } from '../../../src/store/state/references.ts'
import type { WireFn, WireTrigger } from '../../../src/wire/objects.ts'
import type { WireDeployRecord } from '../../../src/wire/versions.ts'
import { openWorkspace } from '../../deploy/in-process-workspace.ts'
import { until } from '../../until.ts'
import { tarOf } from '../access/server.ts'

const { fnd, work: user } = await openWorkspace()

/** Waits until the node has committed its last change to the file. */
async function select<Row>(sql: string, ...values: string[]): Promise<Row[]> {
  const { headers } = await fnd.send(fnd.root, 'GET /v2/apps')
  using db = new Database(join(fnd.dataDir, 'store', 'state.db'), { readonly: true })
  const isCurrent = db.query('SELECT 1 FROM meta WHERE applied_index >= ?')
  await until(() => isCurrent.get(Number(headers.get('fnd-applied-index'))) !== null)
  return db.query<Row, string[]>(sql).all(...values)
}

function appNamed(name: string) {
  const app = async () => (await fnd.ok(`GET /v2/apps?name=${name}`)).items[0]
  const fns = async (): Promise<WireFn[]> =>
    (await fnd.ok(`GET /v2/fns?app_id=${(await app()).id}`)).items
  const idOf = async (fn: string) => (await fns()).find(one => one.name === fn)?.id ?? ''
  return {
    app,
    fns,
    idOf,
    deploy(all: Record<string, object>, more = {}, headers = {}) {
      const functions = Object.entries(all).map(([fn, own]) => ({ name: fn, image: 'a:1', ...own }))
      return fnd.ok('POST /fnd/v1/projects', { name, functions, prune: true, ...more }, headers)
    },
    images: async () => (await fns()).map(one => `${one.name} ${one.image}`),
    records: async (): Promise<WireDeployRecord[]> =>
      (await fnd.ok(`GET /fnd/v1/apps/${(await app()).id}/deploys`)).items,
    async hosts() {
      const { items } = await fnd.ok(`GET /v2/triggers?app_id=${(await app()).id}`)
      return items.flatMap((one: WireTrigger) => one.annotations?.['fnd.io/host'] ?? [])
    },
    changeSecrets: async (fn: string, body: object) =>
      fnd.ok(`PUT /fnd/v1/fns/${await idOf(fn)}/secrets`, body),
    async secrets(fn: string) {
      const scope = { appId: (await app()).id, fnId: await idOf(fn) }
      const rows = await select<{ name: string; sealed: string }>(
        'SELECT * FROM secrets WHERE fn_id = ?',
        scope.fnId,
      )
      const box = new SecretBox(fnd.dataDir)
      return Object.fromEntries(
        rows.map(one => [one.name, box.open(one.sealed, ownerOfSecret(scope, one.name))]),
      )
    },
  }
}

async function run(line: string, code = 0, token = fnd.root): Promise<string> {
  const result = await user.run(line, { env: { FND_TOKEN: token } })
  expect(result.code, result.stderr).toBe(code)
  return result.stderr + result.stdout
}

test('a rollback passes over a release that has only added a marker', async () => {
  const { deploy, images } = appNamed('marked')
  await deploy({ web: {} })
  await deploy({ web: { image: 'a:2' } })
  await deploy({ web: { image: 'a:2', annotations: { 'fnd-deploy/triggers': 'web' } } })
  await run('rollback marked --yes')
  expect(await images()).toEqual(['web a:1'])
})

test('each rollback goes one release back, and skips those that changed nothing', async () => {
  const { deploy, images, records, fns } = appNamed('steps')
  const token = await fnd.token('steps-ci', 'deploy', 'steps')
  const next = { image: 'a:2' }
  await deploy({ web: {}, docs: {} }, { files: ['a.yaml'], profiles: ['tools'] })
  await deploy({ web: {}, docs: next }, {}, { 'fnd-git-commit': 'abcdef0123' })
  await deploy({ web: next, docs: next }, { files: ['b.yaml'] })
  await deploy({ web: next, docs: next }, { files: ['b.yaml'] })
  await deploy({ web: next, docs: next }, { files: ['c.yaml'] })
  const [docs] = await fns()
  expect(await run('rollback steps', 0, token)).toMatch(
    /leaves data as it is.*\nrolled back steps to release 2/,
  )
  expect(await images()).toEqual(['docs a:2', 'web a:1'])
  expect((await fns())[0]).toEqual(docs)
  const rows = (await run('versions steps', 0, token)).trim().split('\n').slice(1)
  expect(rows.map(row => row.split(/ {2,}/).toSpliced(1, 1).join('|'))).toEqual([
    '5 (rollback to 2)|steps-ci|abcdef0|web v1|a.yaml --profile tools|-',
    '4 (undone)|fnd:admin|-|nothing|c.yaml|-',
    '3 (undone)|fnd:admin|-|web v2|b.yaml|-',
    '2|fnd:admin|abcdef0|docs v2|a.yaml --profile tools|-',
    '1|fnd:admin|-|the app, docs v1, web v1|a.yaml --profile tools|-',
  ])
  expect((await records())[0]?.functions[0]).toEqual({ name: 'docs', version: 2, changed: false })
  const [, hint = ''] = /of the app: fnd (.*)/.exec(await run('rollback steps v1', 2)) ?? []
  await run(hint)
  expect(await images()).toEqual(['docs a:1', 'web a:1'])
  expect(await run('rollback steps', 1)).toContain('steps has no earlier release')
})

test('--to goes to any release, also forward, and a repeat changes nothing', async () => {
  const { deploy, images, records } = appNamed('named')
  await deploy({ web: {} })
  const [, stop = ''] = /before deploy 1; .*: fnd (.*)/.exec(await run('rollback named', 1)) ?? []
  expect(stop).toBe('stop named')
  for (const image of ['a:2', 'a:3']) await deploy({ web: { image } })
  expect(JSON.parse((await user.run('rollback named --to 1 --json')).stdout)).toMatchObject({
    to: 1,
    deploy: { number: 3 },
    changes: [{ action: 'update', name: 'named/web' }],
  })
  expect(await run('rollback named --to 1')).toContain('named is already at release 1')
  expect([await images(), (await records()).length]).toEqual([['web a:1'], 4])
  await run('rollback named --to 3')
  expect(await images()).toEqual(['web a:3'])
  await run('rollback named')
  expect(await images()).toEqual(['web a:1'])
  expect(await run('rollback named --to 9', 1)).toContain('named has no release 9')
  for (const line of ['named/web --to 1', 'named v1 --to 1', 'named --to v1'])
    await run(`rollback ${line}`, 2)
})

test.each([
  'config set APP HOST=typo',
  'config set APP/web HOST=typo',
  'config unset APP KEPT',
  'fns update APP/web --memory 256 --max-instances 2',
  'fns update APP/web --annotation fnd.io/schedule.night={"cron":"@daily"}',
  'fns rm APP/web',
])('a rollback undoes %s, and leaves the deploy before it', async line => {
  const name = `hand${Bun.hash(line) % 10_000n}`
  const { app, deploy, fns, hosts } = appNamed(name)
  const host = `${name}.example.com`
  for (const image of ['a:1', 'a:2'])
    await deploy({ web: { image, host } }, { config: { KEPT: '1' } })
  const read = async () => [
    (await app()).config,
    await hosts(),
    ...(await fns()).map(({ image, memory, config, annotations = {} }) => [
      [image, memory, config],
      Object.keys(annotations),
    ]),
  ]
  const before = await read()
  await run(line.replace('APP', name))
  expect(await read()).not.toEqual(before)
  expect(await run(`rollback ${name}`)).toContain('to release 2')
  expect(await read()).toEqual(before)
})

test('a stop, a pause and a secret save no release, and stay', async () => {
  const { deploy, fns, records, secrets, changeSecrets, idOf } = appNamed('moment')
  const key = 'fnd.io/schedule.night'
  for (const cron of ['@daily', '@hourly'])
    await deploy({ web: { annotations: { [key]: { cron } } } })
  await fnd.ok(`POST /fnd/v1/fns/${await idOf('web')}/schedules/night/pause`)
  await run('stop moment')
  await changeSecrets('web', { set: { KEY: 'mine' } })
  expect(await records()).toHaveLength(2)
  expect(await run('rollback moment')).toContain('moment/web: secret KEY stays')
  expect((await fns())[0]?.annotations).toMatchObject({
    [key]: { cron: '@daily', paused: true },
    'fnd.io/stopped-at': expect.any(Number),
  })
  expect(await secrets('web')).toEqual({ KEY: 'mine' })
})

test('the rollback of an app does not undo that of one of its services', async () => {
  const { deploy, images } = appNamed('further')
  for (const image of ['a:1', 'a:2', 'a:3']) await deploy({ web: { image } })
  await run('rollback further/web')
  await run('rollback further')
  expect(await images()).toEqual(['web a:1'])
})

test('a function that was deleted and created again goes back with its own secrets', async () => {
  const { app, deploy, images, secrets, idOf, changeSecrets } = appNamed('again')
  for (const MODE of ['one', 'two'])
    await deploy({ web: {}, worker: { image: `a:${MODE}`, secrets: { MODE, KEY: 'leaked' } } })
  await fnd.ok(`DELETE /v2/fns/${await idOf('worker')}`)
  await fnd.ok('POST /v2/fns', { app_id: (await app()).id, name: 'worker', image: 'other:1' })
  await changeSecrets('worker', { set: { KEY: 'new' } })
  await fnd.ok(`PUT /v2/fns/${await idOf('worker')}`, { memory: 256 })
  await run('rollback again')
  expect(await images()).toEqual(['web a:1', 'worker other:1'])
  for (const [to, MODE] of [
    [2, 'two'],
    [1, 'one'],
  ] as const) {
    await run(`rollback again --to ${to}`)
    expect(await images()).toEqual(['web a:1', `worker a:${MODE}`])
    expect(await secrets('worker')).toEqual({ MODE, KEY: 'new' })
  }
  await run('rollback again --to 4')
  expect([await images(), await secrets('worker')]).toEqual([
    ['web a:1', 'worker other:1'],
    { KEY: 'new' },
  ])
})

test.each(['env1', 'env2/web'])(
  'rollback %s takes back only the values of the project',
  async path => {
    const { deploy, secrets, changeSecrets, images } = appNamed(path.slice(0, 4))
    const good = { MODE: 'good', KEY: 'leaked', GONE: 'leaked', OLD: 'x', 'file.secrets.a': 'one' }
    const bad = { MODE: 'bad', KEY: 'other', GONE: 'other', NEW: 'y', 'file.secrets.a': 'two' }
    await deploy({ web: { secrets: good } })
    await deploy({ web: { image: 'a:2', secrets: good } })
    await deploy({ web: { image: 'a:2', secrets: bad } })
    const set = { KEY: 'by hand', OWN: 'mine' }
    await changeSecrets('web', { set, unset: ['GONE'] })
    expect(await run(`rollback ${path}`)).toContain('secret MODE')
    expect(await images()).toEqual(['web a:2'])
    expect(await secrets('web')).toEqual({
      MODE: 'good',
      OLD: 'x',
      'file.secrets.a': 'one',
      ...set,
    })
    await run(`rollback ${path.slice(0, 4)}/web v3`)
    expect(await secrets('web')).toEqual({ MODE: 'bad', NEW: 'y', 'file.secrets.a': 'two', ...set })
    await run(`rollback ${path.slice(0, 4)}/web v1`)
    await deploy({ web: { secrets: {} } })
    expect(await secrets('web')).toEqual({ OWN: 'mine', 'file.secrets.a': 'one' })
  },
)

test('a rollback ends a canary, and takes back the values that it brought', async () => {
  const { deploy, secrets } = appNamed('canary')
  await deploy({ web: { secrets: { MODE: 'good' } } })
  await deploy({ web: { image: 'a:2', secrets: { MODE: 'bad' } } }, { percent: 10 })
  await run('rollback canary')
  expect(await run('traffic canary/web')).toContain('100% to v1')
  expect(await secrets('web')).toEqual({ MODE: 'good' })
})

test.each(['a:1', 'a:2'])('a canary of %s with only new values can be undone', async image => {
  const name = `values${image.at(-1)}`
  const { deploy, secrets } = appNamed(name)
  await deploy({ web: { secrets: { MODE: 'first' } } })
  for (const MODE of ['good', 'bad'])
    await deploy({ web: { image, secrets: { MODE } } }, { percent: 10 })
  expect(await run(`rollback ${name}`)).toContain('to release 2')
  await run(`rollback ${name}/web v2`)
  expect(await secrets('web')).toEqual({ MODE: 'good' })
})

test('the removal of an added service keeps the values that were replaced by hand', async () => {
  const { deploy, secrets, changeSecrets } = appNamed('hand')
  await deploy({ web: {} })
  await deploy({ worker: { secrets: { KEY: 'a', MODE: 'a', 'file.secrets.a': 'a' } } })
  const set = { KEY: 'mine', 'file.secrets.b': 'mine' }
  await changeSecrets('worker', { set })
  await run('rollback hand')
  await deploy({ worker: {} })
  expect(await secrets('worker')).toEqual(set)
})

test('added services go and removed ones return, also after a rotation of the key', async () => {
  const { app, deploy, images, hosts, secrets, changeSecrets } = appNamed('shape')
  const { hash, image, bytes } = await tarOf('removed')
  await fnd.ok(`PUT /fnd/v1/bundles/${hash}`, bytes)
  const host = 'shape.example.com'
  await deploy({ old: { image, host, secrets: { A: '1' } }, web: { secrets: { B: '1' } } })
  await changeSecrets('old', { set: { OWN: 'old' } })
  await deploy({ added: { host }, web: { secrets: { B: '2' } } }, { is_whole: true })
  await changeSecrets('added', { set: { NEW: 'added' } })
  expect(await select(imagesSql)).toContainEqual({ image })
  await run('rotate secrets-key')
  const sealed = `SELECT substr(sealed, 1, 3) AS key FROM
    (SELECT sealed FROM release_secrets UNION SELECT sealed FROM version_secrets)
    WHERE sealed <> ''`
  expect(await select(`${sealed} GROUP BY key`)).toEqual([{ key: 'k1.' }])

  const token = await fnd.token('shape-ci', 'deploy', 'shape')
  expect(await run('rollback shape', 0, token)).toContain('warning: this removes shape/added')
  expect(await images()).toEqual([`old ${image}`, 'web a:1'])
  expect(await hosts()).toEqual([host])
  expect(await secrets('old')).toEqual({ A: '1', OWN: 'old', NEW: 'added' })
  expect(await secrets('web')).toEqual({ B: '1' })
  await deploy({ added: {} }, { is_whole: true })
  expect(await secrets('added')).toEqual({ NEW: 'added' })

  await fnd.ok(`DELETE /v2/apps/${(await app()).id}`)
  expect(await select(imagesSql)).toEqual([])
  expect(await select("SELECT * FROM release_secrets WHERE fn_name = 'old'")).toEqual([])
})

test('config, settings and hosts go back, but protections stay', async () => {
  const { app, deploy, fns, hosts } = appNamed('conf')
  await deploy({ web: { host: 'one.example.com' } }, { config: { A: '1', B: '1', C: '1' } })
  const annotations = { 'fnd.io/max-instances': 3, 'fnd.io/private': true }
  const config = { A: '2', B: '2', D: '2' }
  await deploy({ web: { host: 'two.example.com', annotations } }, { config, is_whole: true })
  const other = appNamed('squatter')
  await other.deploy({ web: { host: 'one.example.com' } })
  expect(await run('rollback conf', 1)).toContain('one.example.com belongs to squatter')
  await fnd.ok(`DELETE /v2/apps/${(await other.app()).id}`)
  const output = await run('rollback conf')
  expect(output).toContain('conf/web: private stays')
  expect((await app()).config).toEqual({ A: '1', B: '1', C: '1' })
  expect(await hosts()).toEqual(['one.example.com'])
  const stored = (await fns())[0]?.annotations ?? {}
  expect(Object.keys(annotations).filter(key => key in stored)).toEqual(['fnd.io/private'])
})

test.each(['--private', '--annotation fnd.io/jwt-key=key'])(
  'a rollback after fns update %s does not undo the deploy before it',
  async flag => {
    const name = `closed${flag.length}`
    const { deploy, images } = appNamed(name)
    for (const image of ['a:1', 'a:2']) await deploy({ web: { image } })
    await run(`fns update ${name}/web ${flag}`)
    const [, further = ''] = /further back: fnd (.*)/.exec(await run(`rollback ${name}`, 1)) ?? []
    expect(await images()).toEqual(['web a:2'])
    expect(await run(further)).toContain('stays, because a rollback lifts no protection')
    expect(await images()).toEqual(['web a:1'])
  },
)

test('a removed function comes back with the protections that it had last', async () => {
  const { deploy, fns } = appNamed('last')
  await deploy({ web: {} })
  await run('fns update last/web --private')
  await run('fns rm last/web')
  expect(await run('rollback last --to 1')).toContain('last/web: private stays')
  expect((await fns())[0]?.annotations).toMatchObject({ 'fnd.io/private': true })
})

test('a secret that was changed by hand stays so across renames, in both directions', async () => {
  const { deploy, secrets, changeSecrets } = appNamed('rotated')
  const web = { host: 'rotated.example.com', secrets: { KEY: 'leaked', GONE: 'leaked' } }
  for (const name of ['one', 'two', 'three']) await deploy({ [name]: web }, { is_whole: true })
  await changeSecrets('three', { set: { KEY: 'new' }, unset: ['GONE'] })
  for (const [to, name] of [
    [2, 'two'],
    [1, 'one'],
    [3, 'three'],
  ] as const) {
    const said = await run(`rollback rotated --to ${to}`)
    expect(await secrets(name)).toEqual({ KEY: 'new' })
    expect(said).toContain(`rotated/${name}: secret KEY stays`)
    expect(said).toContain(`rotated/${name}: secret GONE does not come back`)
  }
})

test.each([
  ['twice', [['x', 'y']]],
  [
    'chain',
    [
      ['x', 'y'],
      ['p', 'q'],
    ],
  ],
])('the renames of %s are not recognised, and revive no replaced secret', async (name, steps) => {
  const { app, deploy, images, secrets, changeSecrets } = appNamed(name)
  const fn = (image: string, KEY: string) => ({ image, secrets: { KEY } })
  await deploy({ a: fn('a:1', 'leaked'), b: fn('b:1', 'other') })
  for (const [first = '', second = ''] of steps) {
    const own = first === 'x' ? fn('x:1', 'leaked') : { image: 'p:1' }
    await deploy({ [first]: own, [second]: fn(`${second}:1`, 'other') }, { is_whole: true })
    if (first === 'x') await changeSecrets('x', { set: { KEY: 'new' } })
  }
  const before = await images()
  const said = await run(`rollback ${name} --to 1 --yes`, 1)
  expect(said).toMatch(new RegExp(`by hand for ${name}/x since.*: fnd secrets set ${name}/a KEY`))
  expect(await images()).toEqual(before)
  const route = `PUT /fnd/v1/apps/${(await app()).id}/pending-secrets/a`
  await fnd.ok(route, { set: { KEY: 'new' } })
  expect(await run(`rollback ${name} --to 1`)).toContain('/b comes back: secret KEY restored')
  expect([await secrets('a'), await secrets('b')]).toEqual([{ KEY: 'new' }, { KEY: 'other' }])
})

test('a rollback warns if a secret that it restores was changed for another service', async () => {
  const { deploy, secrets, changeSecrets } = appNamed('beside')
  await deploy({ web: {}, worker: { secrets: { KEY: 'own' } } })
  await run('fns rm beside/worker --yes')
  await changeSecrets('web', { set: { KEY: 'new' } })
  expect(await run('rollback beside')).toContain(
    'warning: beside/worker would get back its earlier secret KEY, which was changed by hand for beside/web',
  )
  expect(await secrets('worker')).toEqual({ KEY: 'own' })
})

test('a rollback does not say that a secret stays which is unset', async () => {
  const { deploy, changeSecrets } = appNamed('unset')
  for (const image of ['a:1', 'a:2']) await deploy({ web: { image, secrets: { KEY: 'a' } } })
  await changeSecrets('web', { unset: ['KEY'] })
  await run('secrets set unset ALL=a')
  await run('secrets unset unset ALL')
  const said = await run('rollback unset')
  expect(said.match(/secret \w+ .*/g)).toEqual([
    'secret ALL does not come back, because it was unset by hand',
    'secret KEY does not come back, because it was unset by hand',
  ])
})

test('a rollback does not take back a host of which another app now has a path', async () => {
  const { deploy, hosts } = appNamed('moved')
  await deploy({ web: { host: 'old.example.com' } })
  await deploy({ web: { host: 'new.example.com' } })
  await appNamed('heir').deploy({ web: { host: 'old.example.com/account/*' } })
  expect(await run('rollback moved', 1)).toContain('old.example.com belongs to the app heir')
  expect(await hosts()).toEqual(['new.example.com'])
})

test('a rollback after a failed trial start does not undo the deploy before it', async () => {
  const { deploy, images, app } = appNamed('tried')
  await deploy({ web: {} })
  await deploy({ web: { image: 'a:2' } })
  const { hash, image, bytes } = await tarOf("' is no valid code")
  await fnd.ok(`PUT /fnd/v1/bundles/${hash}`, bytes)
  await expect(deploy({ web: { image } }, { check: true })).rejects.toThrow()
  expect(await run('rollback tried')).toContain('tried was not changed')
  const line = `POST /fnd/v1/apps/${(await app()).id}/rollback`
  expect((await fnd.send(fnd.root, line, { deploy: 3 })).status).toBe(409)
  expect(await images()).toEqual(['web a:2'])
  expect(await fnd.audit('action=app.rollback&app=tried')).toHaveLength(1)
})

test('the parts of a deploy without a lock save one release', async () => {
  const { deploy, records, images } = appNamed('older')
  await deploy({ db: {}, web: {} })
  await deploy({ db: { image: 'a:2' } }, { is_partial: true }, { 'fnd-deploy-age': '0' })
  await deploy({ web: { image: 'a:2' } }, {}, { 'fnd-deploy-age': '600000' })
  expect(await records()).toHaveLength(2)
  await run('rollback older')
  expect(await images()).toEqual(['db a:1', 'web a:1'])
})

test('ten deploys are kept with their versions, whatever fails or is changed by hand', async () => {
  const { app, deploy, records, idOf, secrets } = appNamed('many')
  await deploy({ web: {} }, { files: ['app.yaml'] })
  for (let n = 2; n <= 13; n++) await deploy({ web: { secrets: { N: String(n) } } })
  expect((await records()).map(one => one.number)).toEqual([13, 12, 11, 10, 9, 8, 7, 6, 5, 4])
  expect((await records())[0]?.files).toEqual(['app.yaml'])
  const id = await idOf('web')
  expect(await select('SELECT * FROM version_secrets WHERE fn_id = ?', id)).toHaveLength(9)
  for (let n = 1; n <= 11; n++)
    await fnd.ok(`PUT /v2/apps/${(await app()).id}`, { config: { N: `${n}` } })
  for (let n = 2; n <= 12; n++) await deploy({ web: { image: `a:${n}` } }, { is_partial: true })
  expect(await run('rollback many')).toContain('to release 24')
  await run('rollback many --to 4')
  expect(await secrets('web')).toEqual({ N: '4' })
})

test('a rollback does not jump over deploys whose releases are gone', async () => {
  const { deploy, images } = appNamed('gap')
  await deploy({ web: {}, api: {} })
  await deploy({ api: { image: 'a:2' } }, { files: ['app.yaml'] })
  for (let n = 3; n <= 13; n++) await deploy({ web: { image: `a:${n}` } })
  while ((await user.run('rollback gap')).code === 0);
  expect(await images()).toContain('api a:2')
})

test("an app without releases says so, and the deploys of Fn's tools can be undone", async () => {
  const { id } = await fnd.ok('POST /v2/apps', { name: 'bare' })
  expect(await run('versions bare/')).toContain('bare has no release')
  expect(await run('rollback bare/', 1)).toContain('bare has no release to go back to')
  const fn = await fnd.ok('POST /v2/fns', { app_id: id, name: 'bare', image: 'a:1' })
  const deploy = () => fnd.ok(`PUT /v2/fns/${fn.id}`, { image: 'a:2' })
  await deploy()
  await run('rollback bare/')
  // A name that identifies a function means that function, as in earlier releases.
  expect(await run('versions bare')).toContain('v1 (current)')
  await deploy()
  expect(await run('rollback bare')).toContain('calls of bare/bare: 100% to v1')
})

test('releases are in a backup, and damage to one costs those of its app', async () => {
  for (const name of ['saved', 'hurt'])
    for (const MODE of ['good', 'bad'])
      await appNamed(name).deploy({ web: { secrets: { MODE } } }, { files: ['a.yaml'] })
  await run('backup fnd.backup')
  await run('restore fnd.backup --data copy')
  const path = join(user.dir, 'copy', 'store', 'state.db')
  {
    using db = new Database(path)
    const id = await appNamed('hurt').idOf('web')
    db.run("UPDATE release_objects SET content = '{}' WHERE id = ? AND since = 2", [id])
  }
  salvageState(path)
  using db = new Database(path)
  const sql = `SELECT name, count(*) FROM releases JOIN apps ON apps.id = app_id
    WHERE name IN ('saved', 'hurt') GROUP BY name`
  expect(db.query(sql).values()).toEqual([['saved', 2]])

  await run('restore fnd.backup --app saved --yes')
  expect(await appNamed('saved').records()).toMatchObject([
    { kind: 'restore', files: ['a.yaml'] },
    { number: 2 },
    { number: 1 },
  ])
  expect(await run('rollback saved', 1)).toContain('name it with --to')
  expect(await run('rollback saved --to 1')).toContain('rolled back saved to release 1')
})
