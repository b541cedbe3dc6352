import { expect, test } from 'bun:test'
import { readdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { WireVolume } from '../../src/wire/volumes.ts'
import { sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Ledger, ledgerFiles } from '../volumes/ledger.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd()

/** Each call adds a character to a file in each directory, and responds with the files. */
const counter = (...dirs: string[]) => `import fs from 'node:fs'
  export default () => ${JSON.stringify(dirs)}.map(dir => {
    fs.appendFileSync(dir + '/count', 'x')
    return fs.readFileSync(dir + '/count', 'utf8')
  }).join()`

test('only fnd volumes rm deletes the data of a function', async () => {
  using user = new Workspace(fnd, { 'count.js': counter('state/a', '/srv/fnd-test') })
  const deploy = 'deploy count.js --volume ./state/a/ --volume /srv/fnd-test'
  await user.ok(deploy)
  expect(await user.get('/t/default/count')).toBe('x,x')
  expect(await user.fails('volumes rm count --yes')).toContain('still mounts it')
  expect(await user.ok('audit --action volume.delete')).toContain('failed (volume-refused)')
  expect(await user.fails('volumes restore count 999')).toContain('has no snapshot 999')
  expect(await user.fails(`${deploy} --traffic 10 --no-check`)).toContain(
    'only its current version',
  )
  expect((await user.run('fns rm count')).stderr).toContain('its data is kept')
  await until(async () => (await user.ok('volumes snapshots count')).includes('rollout'))
  expect((await user.run('deploy count.js')).stderr).toContain('does not mount its kept volume')
  await user.ok('fns rm count')
  expect((await user.run(deploy)).stderr).toContain('gets the volume that was kept under this name')
  expect(await user.get('/t/default/count')).toBe('xx,xx')
  expect((await user.run('fns update count --volume state/a')).stderr).toContain('/srv/fnd-test')
  await user.ok('volumes rm count /srv/fnd-test --yes')
  await user.ok(deploy)
  expect(await user.get('/t/default/count')).toBe('xxx,x')
  await user.ok('fns rm count')
  expect(await user.fails('volumes rm count')).toContain('--yes')
  await user.ok('volumes rm count --yes')
  await user.ok(deploy)
  expect(await user.get('/t/default/count')).toBe('x,x')
}, 120_000)

test('pruning and the removal of an app keep the data, and say so', async () => {
  const project = (name: string, more = '') => ({
    'app.yaml': 'name: kept\n',
    [`${name}/func.yaml`]: `name: ${name}\n${more}`,
    [`${name}/index.js`]: counter('data'),
  })
  using user = new Workspace(fnd, project('tally', 'volumes: [data]\n'))
  using other = new Workspace(fnd, project('other'))
  await user.ok('deploy . --no-check')
  let count = await user.ok('call kept/tally')
  for (const removal of ['deploy . --prune --no-check', 'apps rm kept --recursive --yes']) {
    expect((await other.run(removal)).stderr).toMatch(/kept\/tally .* its data is kept/)
    await user.ok('deploy . --no-check')
    count = `x${count}`
    expect(await user.ok('call kept/tally')).toBe(count)
  }
}, 120_000)

test('workers and releases share the volume, trials do not, and versions take turns', async () => {
  const locked = 'flock -n data/lock'
  using user = new Workspace(fnd, {
    ...ledgerFiles,
    'func.yaml': 'name: web\nvolumes: [data]\n',
    'data/log': 'seed\n',
    Procfile: [
      `web: test -z "$FAIL" && echo web >> data/log && ${locked} node server.js`,
      'worker: touch data/worker$N; sleep 600',
      `release: ${locked} echo release >> data/log`,
    ].join('\n'),
  })
  const ledger = new Ledger()
  for (const path of ['/etc/app', 'Procfile'])
    expect(await user.fails(`deploy . --app shop --volume ${path}`)).toMatch(
      /: Invalid path for --volume/,
    )
  expect(await user.ok('volumes')).not.toContain('shop/web')
  expect((await user.run('deploy . --app shop')).stderr).toContain('web keeps data in a volume')
  await ledger.write(fnd)
  await ledger.writeDuring(fnd, () => user.ok('config set shop/web N=2'))
  expect(await user.ok('exec shop/web -- cat data/log')).toBe('seed\nrelease\nweb\nweb\n')
  await until(async () => (await user.ok('exec shop/web -- ls data')).includes('worker2'))
  await ledger.writeDuring(fnd, () => user.fails('config set shop/web FAIL=1'))

  const { number } = await user.json('volumes snapshot shop/web')
  await user.ok('volumes cp shop/web:data saved')
  for (const back of [`restore shop/web ${number} --yes`, 'cp saved shop/web:data']) {
    await new Ledger().write(fnd)
    await user.ok(`volumes ${back}`)
    await ledger.check(fnd)
  }
  user.write({ 'mix/a': 'new', 'mix/up': '' })
  await user.ok('volumes cp mix/a shop/web:data/up/')
  expect(await user.fails('volumes cp mix shop/web:data')).toContain('up is a directory')
  expect(await user.fails('volumes cp shop/web:data/a copied')).toContain('has no')
  await user.ok('exec shop/web -- chmod 0 data/up/a')
  await user.ok('volumes cp shop/web:data/up/a copied')
  expect(await Bun.file(join(user.dir, 'copied')).text()).toBe('new')
  await user.ok(`exec shop/web -- ln -s ${user.dir} data/out`)
  expect(await user.fails('volumes cp shop/web:data/out/Procfile stolen')).toContain('has no')
  expect(await user.fails('volumes cp Procfile shop/web:data/out/new')).toContain('not a directory')
  expect(await user.fails('volumes rm shop/web data/ --yes')).toContain('name a file')
  expect(await user.fails('volumes rm shop/web data/out/* --yes')).toContain('has no')
}, 120_000)

test('a full volume stops its app, and a missing one never starts empty', async () => {
  using user = new Workspace(fnd, { 'small.js': counter('small') })
  const call = () => user.get('/t/default/small')
  const stateIs = (state: string) =>
    until(async () => {
      const { items } = await fnd.api('GET', '/fnd/v1/volumes')
      return items.find((one: WireVolume) => one.function === 'default/small').state === state
    }, state)
  await user.ok('deploy small.js --volume small --volume-size 1')
  await user.run('exec small -- fallocate -l 2M small/large')
  await stateIs('full')
  expect(await user.fails('call small')).toMatch(/507.*--volume-size/s)
  await user.ok('exec small -- rm small/large')
  await stateIs('ready')
  expect(await call()).toBe('x')

  const { number, created_at, bytes, pause_ms } = await user.json('volumes snapshot small')
  const gauges = {
    bytes,
    limit_bytes: 2 ** 20,
    snapshot_timestamp_seconds: Date.parse(created_at) / 1000,
    snapshot_pause_seconds: pause_ms / 1000,
  }
  for (const [name, value] of Object.entries(gauges)) {
    const series = `fnd_volume_${name}{volume="default/small"}`
    await until(async () => (await fnd.metric(series)) === value, series)
  }
  const packs = () => new Set(readdirSync(join(fnd.dataDir, 'packs')))
  const intact = packs()
  const options = { cwd: fnd.dataDir, absolute: true }
  const [file = ''] = new Bun.Glob('volumes/*/1/files/small/count').scanSync(options)
  renameSync(join(file, '../../..'), join(fnd.dir, 'lost'))
  await stateIs('unavailable')
  expect(await call()).toBe('503')
  await user.ok('volumes move small 1 --force --yes')
  expect(await call()).toBe('xx')

  await user.ok('volumes snapshot small')
  renameSync(join(file, '../../../../2'), join(fnd.dir, 'lost again'))
  for (const name of packs().difference(intact)) rmSync(join(fnd.dataDir, 'packs', name))
  await stateIs('unavailable')
  expect(await user.fails('volumes move small 1 --force --yes')).toContain('choose an older one')
  expect(await user.ok(`volumes restore small ${number} --yes`)).not.toContain('from before')
  expect(await call()).toBe('xx')
}, 120_000)

test('a change names the files that it discards, and the volume that would keep them', async () => {
  using user = new Workspace(fnd, { ...ledgerFiles, 'data/own.db': '', '.gitignore': '*.db' })
  const { stderr } = await user.run('deploy . --app plain --name web')
  expect(stderr).toContain('data/own.db is deployed although git ignores it')
  expect(await user.get('/t/plain/web/')).toBe('[]')
  expect((await user.run('restart plain/web --yes')).stderr).toMatch(
    /as data\/app.db .* --volume data\n/,
  )
  expect(await user.get('/t/plain/web/')).toBe('[]')
  const isWarned = async () => (await user.ok('fns show plain/web')).includes('will not be kept')
  await until(isWarned, 'the next scan', 90_000)
  expect((await user.run('fns update plain/web --volume data')).stderr).toContain('takes over')
  await until(async () => !(await isWarned()))
}, 120_000)

test('a drained node serves a volume that cannot move, and says why it stays', async () => {
  using user = new Workspace(fnd, { 'stuck.js': counter('data') })
  await user.ok('deploy stuck.js --volume data --no-check')
  expect(await user.get('/t/default/stuck')).toBe('x')
  await fnd.api('POST', '/fnd/v1/nodes/1/drain')
  expect(await user.ok('volumes')).toMatch(/stuck .* no other node can take it/)
  expect(await user.get('/t/default/stuck')).toBe('xx')
  await fnd.api('POST', '/fnd/v1/nodes/1/undrain')
}, 120_000)

test('an instance starts only when its predecessor has saved its files and exited', async () => {
  using user = new Workspace(fnd, {
    Procfile: 'web: node server.js',
    'server.js': `const fs = require('fs')
      fs.appendFileSync('data/log', 'start ')
      process.on('SIGTERM', () => {
        console.log('saving slowly')
        setTimeout(() => process.exit(fs.appendFileSync('data/log', 'saved ')), 3000)
      })
      require('http').createServer((_, response) => response.end(fs.readFileSync('data/log')))
        .listen(process.env.PORT)`,
  })
  await user.ok(
    'deploy . --app slow --name web --volume data --no-always-on --idle-timeout 1 --no-check',
  )
  await user.get('/t/slow/web/')
  await until(async () => (await user.ok('logs slow/web')).includes('saving slowly'))
  expect(await user.get('/t/slow/web/')).toMatch(/^(start saved )+start $/)
}, 120_000)
