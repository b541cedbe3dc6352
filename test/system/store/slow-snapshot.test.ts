import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import type { Warning } from '../../../src/model/warnings/health.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

const server = `const fs = require('fs')
  const fd = fs.openSync('data/open', 'w')
  fs.writeSync(fd, Buffer.alloc(64 * 2 ** 20))
  require('http').createServer((_, response) => {
    fs.writeSync(fd, 'x')
    response.end('ok')
  }).listen(process.env.PORT)`

test('fnd status warns of a long pause, and the command of its hint ends that', async () => {
  await using fnd = await Fnd.start()
  using user = new Workspace(fnd, { 'server.js': server, Procfile: 'web: exec node server.js' })
  await user.ok('deploy . --app shop --name web --volume data')
  const [{ id }] = (await fnd.api('GET', `/v2/fns?app_id=${await fnd.appId('shop')}`)).items
  const findPid = async () => (await fnd.describe(id)).instances[0]?.pid
  const findWarning = async (): Promise<Warning | undefined> =>
    (await fnd.api('GET', '/fnd/v1/status')).cluster.warnings.find(
      (one: Warning) => one.code === 'volume-snapshot-slow',
    )
  const pid = await until(findPid)
  const isFrozen = () => readFileSync(`/proc/${pid}/status`, 'utf8').includes('(stopped)')

  const { message, hint } = await until(
    async () => {
      await user.get('/t/shop/web')
      const taking = fnd.api('POST', '/fnd/v1/volumes/shop/web/snapshots')
      while (!isFrozen() && Bun.peek.status(taking) === 'pending') await Bun.sleep(1)
      process.kill(fnd.pid, 'SIGSTOP')
      await Bun.sleep(1200)
      process.kill(fnd.pid, 'SIGCONT')
      await taking
      return findWarning()
    },
    'a stall has hit the pause',
    60_000,
  )
  expect(message).toMatch(/shop\/web froze its app for .* the writes of up to \d+ s/)
  await user.ok(hint.replace(/.*: fnd /, ''))
  await until(async () => (await findWarning()) === undefined, 'the warning has ended')
  expect(await findPid()).toBe(pid)
}, 120_000)
