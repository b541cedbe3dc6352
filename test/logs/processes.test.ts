/** Each kind of process of a service names itself and its version in the log. */
import { expect, test } from 'bun:test'
import type { WireLogLine } from '../../src/wire/logs.ts'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'

const files = {
  Procfile: [
    'web: node server.js',
    'mailer: echo "mails $WORD"; exec sleep 100000',
    'release: echo "migrates $WORD"',
  ].join('\n'),
  'server.js': `console.log('serves ' + process.env.WORD)
    if (process.env.WORD === 'bad') process.exit(1)
    Bun.serve({ fetch: () => new Response('ok') })`,
}

test('through a deploy, a failed deploy and a rollback', async () => {
  await using fnd = await Fnd.start()
  using work = new Workspace(fnd, files)
  const linesOf = async (flags = '') => {
    const { stdout } = await work.run(`logs shop --json ${flags}`.trim())
    const lines: WireLogLine[] = stdout.split('\n').flatMap(text => (text ? JSON.parse(text) : []))
    return lines.map(({ process, version, text }) => `${process} v${version} ${text}`)
  }
  const appears = (line: string, times = 1) =>
    until(async () => (await linesOf()).filter(one => one === line).length >= times, line, 60_000)
  const deploy = (word: string) =>
    `deploy . --app shop --name web --always-on --config WORD=${word}`

  await work.ok(deploy('one'))
  await appears('web v1 serves one')
  await appears('mailer.1 v1 mails one')
  await work.ok(deploy('two'))
  await appears('web v2 serves two')
  await appears('mailer.1 v2 mails two')
  await appears('mailer.1 v1 fnd: stopping mailer.1, because its service was changed or restarted')
  expect((await work.run(deploy('bad'))).code).toBe(1)
  expect(await linesOf('--of-version v3')).toEqual([
    'release v3 migrates bad',
    'trial v3 serves bad',
  ])
  await work.ok('rollback shop/web v1')
  await appears('web v1 serves one', 2)
  await appears('mailer.1 v1 mails one', 2)
  expect(await linesOf('--process mailer --of-version 2 --grep mails')).toEqual([
    'mailer.1 v2 mails two',
  ])
  expect(await work.ok('logs shop/web --process release --of-version 2 --show-process')).toMatch(
    /^\S+ stdout \[release v2\] migrates two\n?$/,
  )
}, 300_000)
