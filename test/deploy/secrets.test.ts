/** Secrets and env files, through the compiled command line. */

import { expect, test } from 'bun:test'
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { respondsWith, utf16, Workspace } from './workspace.ts'

const fnd = sharedFnd({ FND_LOG_LEVEL: 'debug' })

test('a secret reaches the function, but appears in no response, file or log', async () => {
  using work = new Workspace(fnd, {
    'f.ts': respondsWith('f', 'A', 'B'),
    '.env': utf16('A=hush-ä\nB=hush-b\n'),
  })
  const { url } = await work.json('deploy f.ts --app vault --config A=open')
  expect(await work.get(url)).toBe('f open undefined')
  await work.ok('secrets set vault --env-file .env')
  await work.ok('secrets set vault/f B', { stdin: 'hush-own\r\n' })
  expect(await work.get(url)).toBe('f hush-ä hush-own')
  const { stderr } = await work.run('config set vault/f A=open C=open')
  // Whether the rollout shows its progress depends on how long it takes.
  expect(stderr.replace(/^vault\/f: .*\n/gm, '')).toMatch(
    /^warning: a secret of the app overrides A;.*\n$/,
  )
  const lines = [
    'secrets list vault',
    'fns inspect vault/f',
    'apps inspect vault',
    'versions vault/f',
    'export out',
  ]
  for (const line of lines) expect(await work.ok(`${line} --json`)).not.toContain('hush-')
  expect(await work.fails('secrets set vault hush-name=1')).not.toContain('hush-')
  const found = Bun.spawnSync([
    'grep',
    '-rl',
    '-D',
    'skip',
    'hush-',
    fnd.dataDir,
    join(work.dir, 'out'),
  ])
  expect([found.exitCode, found.stdout.toString()]).toEqual([1, ''])
  expect(fnd.logText()).not.toContain('hush-')

  await fnd.stop('SIGKILL')
  await fnd.start()
  await work.ok('secrets unset vault/f B')
  expect(await work.get('/t/vault/f')).toBe('f hush-ä hush-b')
  expect(await work.fails('secrets unset vault/f B')).toStartWith('5 ')
  expect(await work.fails('secrets set vault B')).toContain('no value for B')

  await fnd.stop()
  rmSync(join(fnd.dataDir, 'secrets.key'))
  await fnd.start()
  expect(await (await fetch(`${fnd.url}/t/vault/f`)).json()).toMatchObject({
    code: 'secret-unreadable',
  })
})

test('secrets are limited', async () => {
  const path = `/fnd/v1/apps/${await fnd.appId('bounds')}/secrets`
  const many = (count: number, value: string) =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => [`K${at}`, value]))
  const bad = [
    {},
    { FN_ID: '1' },
    { K: '\0' },
    { K: 1 },
    { K: {} },
    many(1, 'x'.repeat(65_537)),
    many(501, ''),
    many(7, 'x'.repeat(65_536)),
  ]
  for (const set of bad) expect((await fnd.request('PUT', path, { set })).status).toBe(400)
  expect(await fnd.api('GET', path)).toEqual({ items: [] })
})

test('the release command and the trial start get the secrets of their deploy', async () => {
  using work = new Workspace(fnd, {
    'web/Procfile': 'web: node server.js\nrelease: echo "key=$KEY"',
    'web/server.js': `if (process.env.KEY === 'bad') process.exit(1)
      require('http').createServer((_, res) => res.end(process.env.KEY)).listen(process.env.PORT)`,
  })
  const { fn_id, url } = await work.json('deploy web --app brought')
  const { image } = await fnd.api('GET', `/v2/fns/${fn_id}`)
  const send = (path: string, KEY: string) =>
    fnd.request('POST', path, {
      name: 'brought',
      check: true,
      functions: [{ name: 'web', image, secrets: { KEY } }],
    })
  let events = ''
  for await (const chunk of (await send('/fnd/v1/projects/release', 'new')).body ?? []) {
    events += Buffer.from(chunk)
    if (events.includes('"done"')) break
  }
  expect(events).toContain('key=new')
  expect((await send('/fnd/v1/projects', 'bad')).ok).toBe(false)
  expect(await fnd.api('GET', `/fnd/v1/fns/${fn_id}/secrets`)).toEqual({ items: [] })
  expect((await send('/fnd/v1/projects', 'new')).ok).toBe(true)
  await until(async () => (await work.get(url)) === 'new', 'the new secret is rolled out')
})

test('--env-file sets config, and the file stays out of the bundle', async () => {
  using work = new Workspace(fnd, {
    'site/index.ts': respondsWith('f'),
    'site/live.env': '\ufeffA=1\r\nB=2\r\nC=\r\n',
  })
  await work.ok('deploy site --config C=old')
  await work.ok('deploy site --env-file site/live.env --config B=flag')
  expect(await work.json('config list site/site')).toEqual({ A: '1', B: 'flag', C: '' })
  await work.ok('export out --app site')
  expect(readdirSync(join(work.dir, 'out/site/site/code')).sort()).toEqual(['fnd.json', 'index.ts'])
  work.write({ hash: 'A=x#y\nK=MIIBabcdefgh\nxyzABC123==' })
  expect(await work.run('secrets set site --env-file hash')).toMatchObject({
    stdout: 'set 3 secrets\n',
    stderr: expect.stringContaining('hash:1: the value'),
  })
  work.write({ latin: Buffer.from('A=ä', 'latin1') })
  expect(await work.fails('deploy site --env-file latin')).toMatch(/^2 .*latin: .*UTF-8/)
  expect(await work.fails('deploy site --env-file none')).toContain('there is no file none')
})
