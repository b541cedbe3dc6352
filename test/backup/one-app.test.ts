/** `fnd restore --app`. The tests share one backup of an app that uses every kind of data. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { existsSync, mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { streamOf } from '../../src/base/streams/adapters.ts'
import { parseRedisUrl, RedisConnection } from '../../src/cli/apps/redis-copy/connection.ts'
import { privateAddressOf } from '../../src/model/network/private-ports.ts'
import { packEntries } from '../../src/volumes/copying/archive.ts'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Ledger, ledgerFiles } from '../volumes/ledger.ts'

setDefaultTimeout(180_000)

const fnd = await Fnd.start()
const user = new Workspace(fnd, {
  'web/server.js': ledgerFiles['server.js'],
  'web/Procfile': ledgerFiles.Procfile,
  'env.ts': `export default () => ['COLOR', 'TOKEN', 'LATER'].map(name => process.env[name]).join()`,
  'new.ts': `export default () => 'new'`,
})
const backup = join(user.dir, 'fnd.backup')
const ledger = new Ledger()
const invokeKey = 'a-key-of-sixteen-characters'
const reads = ['GET cart', 'PEXPIRETIME cart', 'LRANGE big 0 -1', 'XPENDING jobs all', 'DBSIZE']
let savedKeys: unknown

async function redis(at: Workspace, app: string, lines: string[]) {
  const url = parseRedisUrl((await at.ok(`redis url ${app}`)).trim())
  using connection = new RedisConnection(url, { ca: [], rejectUnauthorized: true })
  await connection.logIn()
  return await connection.send(lines.map(line => line.split(' ')))
}

const statusOf = async (server: Fnd, path: string, headers = {}) =>
  (await fetch(server.url + path, { headers })).status

async function expectAsSaved(
  server: Fnd,
  at: Workspace,
  app: string,
  token = 'old',
): Promise<void> {
  expect(await (await fetch(`${server.url}/t/${app}/web/`)).json()).toEqual(ledger.acknowledged)
  expect(await (await fetch(`${server.url}/t/${app}/env`)).text()).toBe(`red,${token},`)
  expect(Bun.deepEquals(await redis(at, app, reads), savedKeys)).toBe(true)
}

beforeAll(async () => {
  await user.ok('deploy env.ts --app shop --name env --on-failure shop/web --host env.example')
  await user.ok('redis enable shop')
  await user.ok('config set shop COLOR=red')
  await user.ok('secrets set shop/env TOKEN=old')
  await user.ok('deploy web --app shop --name web --volume data')
  await user.ok('deploy new.ts --app locked --name api')
  const annotations = { 'fnd.io/invoke-key': invokeKey }
  await fnd.api('PUT', `/v2/apps/${await fnd.appId('locked')}`, { annotations })
  await user.ok('registries set locked registry.example --username me --password-stdin', {
    stdin: 'word',
  })
  await ledger.write(fnd)
  await redis(user, 'shop', [
    'SET cart full EX 9000',
    ...['a', 'b', 'c'].map(letter => `RPUSH big ${letter.repeat(700_000)}`),
    'XADD jobs 1-1 to me',
    'XGROUP CREATE jobs all 0',
    'XREADGROUP GROUP all me STREAMS jobs >',
  ])
  savedKeys = await redis(user, 'shop', reads)
  await user.ok('backup fnd.backup')
})
afterAll(async () => {
  await fnd[Symbol.asyncDispose]()
  user[Symbol.dispose]()
})

test('an app goes back to the backup, and is never seen in between', async () => {
  await new Ledger().write(fnd)
  await redis(user, 'shop', ['SET cart empty', 'SET later 1'])
  await user.ok('volumes cp new.ts shop/web:data/later')
  await user.ok('config set shop/env COLOR=blue')
  await user.ok('secrets set shop/env TOKEN=new LATER=1')
  await user.ok('deploy new.ts --app shop --name env --traffic 99%')
  await user.ok('deploy new.ts --app shop --name extra --volume data')
  await user.ok('deploy new.ts --app blog --name api')

  const question = await user.fails('restore fnd.backup --app shop')
  for (const part of [
    'deletes shop/extra',
    'stops mounting the volume shop/extra',
    '4 Redis keys',
    'volume shop/web',
    'keeps the present values of TOKEN of shop/env',
    'deletes secrets that the backup lacks: LATER of shop/env',
    'passwords from the time of the backup',
    '--yes',
  ])
    expect(question).toContain(part)
  expect(await statusOf(fnd, '/t/shop/extra')).toBe(200)

  const TMPDIR = join(user.dir, 'scratch')
  mkdirSync(TMPDIR)
  const restoring = user.json('restore fnd.backup --app shop --yes', { env: { TMPDIR } })
  await until(async () => {
    const response = await fetch(`${fnd.url}/t/shop/env`)
    const text = await response.text()
    if (response.ok) expect(['new', 'blue,new,1', 'red,new,']).toContain(text)
    return text === 'red,new,' || Bun.peek.status(restoring) !== 'pending'
  })
  expect(await redis(user, 'shop', ['GET cart'])).toEqual(['full'])
  expect(await restoring).toMatchObject({ functions: 2, volumes: 1, keys: 3, stopped: false })
  await expectAsSaved(fnd, user, 'shop', 'new')
  expect(await statusOf(fnd, '/t/shop/extra')).toBe(404)
  expect(await statusOf(fnd, '/t/blog/api')).toBe(200)
  expect(await user.fails('volumes cp shop/web:data/later later')).toContain('has no data/later')
  expect(readdirSync(TMPDIR)).toEqual([])
})

test.each(['SIGKILL', 'SIGHUP'] as const)('%s leaves no unpacked backup behind', async signal => {
  const TMPDIR = join(user.dir, signal)
  mkdirSync(TMPDIR)
  const line = `restore fnd.backup --app shop --as ${signal.toLowerCase()} --yes`
  const restoring = user.start(line, { env: { TMPDIR } })
  await until(() => readdirSync(TMPDIR).some(dir => existsSync(join(TMPDIR, dir, 'data/store'))))
  expect(await restoring.interrupt(signal)).toStartWith(signal)
  await until(() => readdirSync(TMPDIR).length === 0)
})

test('replaced credentials stay, unless the older value is asked for', async () => {
  const [oldKey, newKey] = ['the-first-invoke-key', 'the-second-invoke-key']
  const setKey = async (key: string) =>
    fnd.api('PUT', `/v2/apps/${await fnd.appId('vault')}`, {
      annotations: { 'fnd.io/invoke-key': key },
    })
  const logIn = (name: string) =>
    user.ok(`registries set vault registry.example --username ${name} --password-stdin`, {
      stdin: 'word',
    })
  const call = (key: string) =>
    fetch(`${fnd.url}/t/vault/env`, { headers: { 'fnd-invoke-key': key } })
  await user.ok('deploy env.ts --app vault --name env')
  await user.ok('secrets set vault/env COLOR=old TOKEN=old LATER=old')
  await setKey(oldKey)
  await logIn('before')
  await user.ok('backup vault.backup')
  await user.ok('secrets set vault/env COLOR=new')
  await user.ok('secrets set vault TOKEN=new')
  await user.ok('secrets unset vault/env TOKEN LATER')
  await setKey(newKey)
  await logIn('after')

  const restore = 'restore vault.backup --app vault --yes'
  expect(await user.fails(`${restore} --old-secret COLOUR`)).toContain('has no secret COLOUR')
  const { stdout, stderr } = await user.run(restore)
  expect(stderr).toContain('brings back secrets that were removed since: LATER of vault/env\n')
  expect(stdout).toContain(
    'of TOKEN of vault, COLOR of vault/env, the login for registry.example, the invoke key.',
  )
  expect([await (await call(newKey)).text(), (await call(oldKey)).status]).toEqual([
    'new,new,old',
    401,
  ])
  expect(await user.ok('registries ls vault')).toContain('after')
  await user.ok(`${restore} --old-secret TOKEN`)
  expect(await (await call(newKey)).text()).toBe('new,old,old')

  await user.ok('fns rm vault/env --yes')
  await fnd.api('PUT', `/fnd/v1/apps/${await fnd.appId('vault')}/pending-secrets/env`, {
    set: { COLOR: 'next' },
  })
  await user.ok(restore)
  expect(await (await call(newKey)).text()).toBe('next,old,old')
})

test('a copy is stopped, and refers to nothing of the original', async () => {
  expect(await user.ok('restore fnd.backup --app shop --as copy')).toContain('fnd start copy')
  expect(await statusOf(fnd, '/t/copy/env')).toBe(503)
  const appId = await fnd.appId('copy')
  expect(JSON.stringify(await fnd.api('GET', `/v2/triggers?app_id=${appId}`))).not.toContain(
    'host"',
  )
  const { items } = await fnd.api('GET', `/v2/fns?app_id=${appId}&name=env`)
  expect(items[0].annotations['fnd.io/on-failure']).toBe('copy/web')
  await user.ok('start copy')
  await expectAsSaved(fnd, user, 'copy')
})

test('apps move to another cluster, also after a restore that has failed halfway', async () => {
  const env = { FND_REDIS_MAX_BYTES: '1MiB' }
  await using other = await Fnd.start(env)
  using there = new Workspace(other)
  expect(await there.fails(`restore ${backup} --app shp`)).toContain('it has locked, shop')
  for (const host of ['env.example', 'env.example/api']) {
    await there.ok(`deploy ${user.dir}/new.ts --app rival --name api --host ${host}`)
    expect(await there.fails(`restore ${backup} --app shop`)).toContain(`rival now has ${host};`)
    await there.ok('fns rm rival/api')
  }

  expect(await there.fails(`restore ${backup} --app shop`)).toContain('stays stopped')
  expect(await redis(there, 'shop', ['GET cart'])).toEqual(['full'])
  expect(await there.ok('status')).toContain('its restore is running or did not finish')
  expect(await there.fails('start shop')).toContain('only partly restored')
  expect(await statusOf(other, '/t/shop/env')).toBe(503)
  await there.ok('apps update shop --annotation fnd.io/restoring=')
  await there.ok('start shop/env')
  await other.stop()
  env.FND_REDIS_MAX_BYTES = '64MiB'
  await other.start()
  await there.ok(`restore ${backup} --app shop --yes`)
  await expectAsSaved(other, there, 'shop')
  expect(await statusOf(other, '/', { host: 'env.example' })).toBe(200)

  await there.ok('restore - --app locked', { stdin: await Bun.file(backup).bytes() })
  const { items } = await fnd.api('GET', `/v2/fns?app_id=${await fnd.appId('locked')}`)
  const invoke = (headers = {}) =>
    fetch(`${other.url}/invoke/${items[0].id}`, { method: 'POST', headers })
  expect((await invoke()).status).toBe(401)
  expect((await invoke({ authorization: `Bearer ${invokeKey}` })).status).toBe(200)
  expect(await there.ok('registries ls locked')).toContain('registry.example')
})

test('an empty name is not taken for the first app', async () => {
  expect(await user.fails('restore fnd.backup --app shop --as= --yes')).toContain('--as is empty')
  expect(await user.fails('apps rm  --recursive --yes')).toMatch(/^5 /)
})

test('an app gets its host name back from apps that only share it', async () => {
  await user.ok('deploy new.ts --app guest --name api --host env.example/guest --share-host')
  await user.ok('fns rm shop/env --yes')
  await user.ok('restore fnd.backup --app shop --yes')
  expect(await statusOf(fnd, '/', { host: 'env.example' })).toBe(200)
  const triggers = await fnd.api('GET', `/v2/triggers?app_id=${await fnd.appId('shop')}`)
  expect(JSON.stringify(triggers)).not.toContain('share-host')
})

test('a copy warns of variables with the private address of the original', async () => {
  const settings = { commands: { web: '' }, tcp: '5432', 'stopped-at': 1 }
  const { appId } = await fnd.create('db', 'registry.invalid/db', { app: 'store', settings })
  const { host, port } = privateAddressOf(appId, { fnName: 'db', port: 5432 })
  await user.ok(`secrets set store DB_URL=postgres://${host}:${port}/store`)
  await user.ok('backup store.backup')
  const restore = 'restore store.backup --app store --yes'
  expect((await user.run(`${restore} --as staging`)).stderr).toMatch(
    /DB_URL of store .*tcp:db:5432/,
  )
  expect(await user.run(restore)).toMatchObject({
    code: 0,
    stderr: expect.not.stringContaining('DB_URL'),
  })
})

test('a volume keeps its holes, modes and names that are not UTF-8', async () => {
  user.write({
    'fill.sh': `set -e; cd data; mkdir closed
      echo one > "$(printf 'closed/\\374')"; echo two > "$(printf 'closed/\\366')"
      ln -s "$(printf '\\374')" link; echo key > key; chmod 0 key; chmod 500 closed
      echo head > sparse; truncate -s 40M sparse; echo tail >> sparse`,
    'list.sh': `cd data; find . -mindepth 1 -printf '%m %p %l\\n' | LC_ALL=C sort | od -c
      cat closed/*; cksum sparse; test "$(du -k sparse | cut -f1)" -lt 1000`,
  })
  const inVolume = async (app: string, script: string) =>
    user.ok(`exec ${app}/web -- sh`, { stdin: await Bun.file(join(user.dir, script)).text() })
  await user.ok('deploy web --app odd --name web --volume data --volume-size 20MiB')
  await inVolume('odd', 'fill.sh')
  const before = await inVolume('odd', 'list.sh')
  expect(before).toContain('two\none\n')
  await user.ok('backup odd.backup')
  expect(await user.ok('restore odd.backup --app odd --yes')).toContain('snapshots odd/web')
  expect(await inVolume('odd', 'list.sh')).toBe(before)

  mkdirSync(join(user.dir, 'out'))
  await user.ok('volumes cp odd/web:data/closed out')
  await user.ok('volumes cp out odd/web:data/again')
  await user.ok('volumes cp odd/web:data/again back')
  expect(readdirSync(join(user.dir, 'back'), 'latin1').sort()).toEqual(['\xf6', '\xfc'])
  // Otherwise a user who is not root could not delete the server's directory.
  await user.ok('exec odd/web -- chmod 700 data/closed')
})

test('a link cannot become the directory of a path', async () => {
  async function* entries() {
    yield { header: { name: 'data', type: 'symlink' as const, linkname: user.dir } }
  }
  const response = await fetch(`${fnd.url}/fnd/v1/volumes/shop/web`, {
    method: 'PUT',
    headers: { authorization: `Bearer ${fnd.token}` },
    body: streamOf(packEntries(entries())),
  })
  expect(await response.text()).toContain('data is not the directory of a path')
  await ledger.check(fnd)
})

test('a restore whose service does not start still says where the previous files are', async () => {
  user.write({
    'once/Procfile': 'web: node server.js',
    'once/server.js': `const fs = require('fs')
      if (fs.existsSync('data/visited')) process.exit(3)
      require('http').createServer((request, response) => {
        if (request.url.endsWith('/visit')) fs.writeFileSync('data/visited', '')
        response.end()
      }).listen(process.env.PORT)`,
  })
  await user.ok('deploy once --volume data')
  expect(await statusOf(fnd, '/t/once/once/visit')).toBe(200)
  await user.ok('backup once.backup')
  expect(await user.fails('restore once.backup --app once --yes')).toMatch(
    /restored once .*The previous files are.*once\/once is/s,
  )
})
