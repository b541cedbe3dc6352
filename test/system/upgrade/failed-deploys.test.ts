/** Rollbacks after failed deploys, with the server and the client of the last release. */
import { expect, test } from 'bun:test'
import { respondsWith, Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { binaryOf, lastRelease } from './releases.ts'

/** A service with a volume has no trial start, so a broken one is stored before it fails. */
function release(pay: string, web: string) {
  const server = `require('http').createServer((_, res) => res.end('${web}'))`
  return {
    'app.yaml': `name: shop
functions: { pay: { code: pay.js } }
services: { web: { code: web, start: node server.js, volumes: [data] } }`,
    'pay.js': respondsWith(pay),
    'web/server.js': web === 'broken' ? 'process.exit(1)' : `${server}.listen(process.env.PORT)`,
  }
}

test('a failed deploy is undone before and after the upgrade, also by the old client', async () => {
  const old = await binaryOf(lastRelease)
  await using fnd = new Fnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
  await fnd.start(old)
  using work = new Workspace(fnd)
  const serves = () => work.get('/t/shop/pay')
  const { token } = await fnd.api('POST', '/fnd/v1/tokens', {
    name: 'ci',
    role: 'deploy',
    app: 'shop',
  })
  const ci = { env: { FND_TOKEN: token } }
  for (const word of ['one', 'two']) {
    work.write(release(word, 'good'))
    expect((await work.run('deploy', ci)).stderr).not.toContain('warning')
  }
  await work.ok('rollback shop/pay', ci)
  work.write(release('bad', 'broken'))
  expect(await work.fails('deploy --rollback-on-failure', ci)).toContain('rolled back deploy 3')
  expect(await serves()).toBe('one')

  await work.fails('deploy')
  work.write(release('bad', 'fixed'))
  await work.ok('deploy')
  await fnd.stop()
  await fnd.start()
  await until(async () => {
    const { items } = await fnd.api('GET', '/v2/apps')
    const path = `/fnd/v1/apps/${items[0].id}/rollback`
    return (await fnd.api('POST', path, { dry_run: true })).failed_tries.length === 1
  }, 'the cluster is upgraded')

  work.write({ 'pay.js': "import './missing.js'" })
  await work.fails('deploy')
  for (const word of ['bad', 'one']) {
    expect(await work.start('rollback shop', { program: old }).ended).toStartWith('0 ')
    expect(await serves()).toBe(word)
  }
}, 600_000)
