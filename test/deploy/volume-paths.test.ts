/** Adding, widening and narrowing the paths of a volume keeps what the app has written. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Ledger, ledgerFiles } from '../volumes/ledger.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd()

/** Runs the body of a request as a shell command in the instance. */
const shellFiles = {
  Procfile: 'web: test -z "$FAIL" && node server.js\n',
  'server.js': `require('http').createServer(async (request, response) => {
    const line = (await request.toArray()).join('') || 'true'
    require('child_process').exec(line, (_, out, errors) => response.end(out + errors))
  }).listen(process.env.PORT)`,
}

function shellOf(user: Workspace, app: string): (body: string) => Promise<string> {
  return body => user.get(`/t/${app}/web/`, { method: 'POST', body })
}

test('a database outside a volume is named, and keeps every write when it gets one', async () => {
  using user = new Workspace(fnd, { ...ledgerFiles, 'data/keep': '' })
  const deploy = 'deploy . --app shop --name web --volume other'
  const isNamed = async () => (await user.run('status')).stdout.includes('database data/app.db')
  const ledger = new Ledger()
  expect((await user.run(deploy)).stderr).toMatch(/database data\/app.db .* --volume data\n/)
  await ledger.write(fnd)
  await until(isNamed, 'the next scan', 90_000)
  user.write({ Procfile: `${ledgerFiles.Procfile}release: test -s data/app.db\n` })
  await ledger.writeDuring(fnd, async () => {
    const { code, stderr } = await user.run(`${deploy} --volume data`)
    expect(code, stderr).toBe(0)
    expect(stderr).toContain('the volume takes over')
    expect(stderr).not.toContain('warning')
  })
  await until(async () => !(await isNamed()))
}, 180_000)

test('a directory is taken over as the instance saw it, even by a change that fails', async () => {
  using user = new Workspace(fnd, { ...shellFiles, 'data/left': 'a', 'data/deleted': 'b' })
  const shell = shellOf(user, 'exact')
  await user.ok('deploy . --app exact --name web')
  const changes = 'rm deleted; mkdir -m 700 ü; echo new > ü/f; ln -s left link; truncate -s 9M hole'
  expect(await shell(`cd data; ${changes}`)).toBe('')
  const describe = 'cd data; stat -c "%N %a" * */*; cksum left hole ü/f'
  const before = await shell(describe)
  await user.fails('fns update exact/web --volume data --config FAIL=1')
  expect(await shell(describe)).toBe(before)
  await shell('echo later >> data/ü/f')
  await user.ok('fns update exact/web --config FAIL=')
  expect(await shell('cat data/ü/f')).toBe('new\nlater\n')

  await user.ok('fns update exact/web --volume=')
  await shell('echo second > data/other')
  expect((await user.run('fns update exact/web --volume data')).stderr).toContain('earlier data')
  expect(await shell('cat data/ü/f')).toBe('new\nlater\n')
  await user.ok('volumes cp exact/web:data.unmerged-1/other saved')
  expect(await Bun.file(join(user.dir, 'saved')).text()).toBe('second\n')
}, 180_000)

test('files stay in place when a path is widened or narrowed', async () => {
  using user = new Workspace(fnd, { ...shellFiles, 'a/theme': 't', 'a/b/c/seed': 's' })
  const shell = shellOf(user, 'nested')
  await user.ok('deploy . --app nested --name web --volume a/b/c')
  await shell('printf 1 > a/b/c/upload; rm a/b/c/seed')
  await user.fails('fns update nested/web --volume a/b --config FAIL=1')
  expect(await shell('printf 2 > a/plugin; cat a/b/c/*')).toBe('1')
  await user.ok('fns update nested/web --volume a --config FAIL=')
  expect(await shell('cat a/theme a/b/c/* a/plugin')).toBe('t12')
  const { stderr } = await user.run('fns update nested/web --volume a/b/c --volume db.sqlite3')
  expect(stderr).toContain('--volume db.sqlite3 creates a directory')
  await user.ok('volumes cp nested/web:a/b/c/upload saved')
  expect((await user.run('volumes cp nested/web:a outer')).stderr).toContain('a/b/c is kept apart')
  await user.ok('volumes rm nested/web a --yes')
  expect(await shell('printf 3 >> a/b/c/upload; cat a/b/c/*')).toBe('13')
}, 180_000)

test('a worker gives its files to a new volume', async () => {
  const worker =
    'mkdir -p data; echo run >> data/runs; echo started $(wc -l < data/runs); sleep 600'
  using user = new Workspace(fnd, { Procfile: `worker: ${worker}\n` })
  const untilLogged = (text: string) =>
    until(async () => (await user.ok('logs jobs/work')).includes(text), text)
  await user.ok('deploy . --app jobs --name work')
  await untilLogged('started 1')
  await user.ok('fns update jobs/work --volume data')
  await untilLogged('started 2')
}, 180_000)
