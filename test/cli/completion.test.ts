/** The candidates that `fnd complete` offers. test/system/cli runs the scripts in real shells. */
import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { type FixtureServer, startFixtureServer, startUnreachableServer } from './fixture-server.ts'
import { runInProcess } from './in-process.ts'

const unreachable = startUnreachableServer()
let server: FixtureServer

beforeAll(() => {
  server = startFixtureServer()
  server.rows.apps.push({ id: 'app1', name: 'shop' }, { id: 'app2', name: 'blog' })
  server.rows.fns.push({ id: 'fn1', name: 'pay', app_id: 'app1' })
  server.rows.triggers.push({ id: 't1', name: 'hook', app_id: 'app1', fn_id: 'fn1' })
})
afterAll(() => {
  server[Symbol.dispose]()
  unreachable[Symbol.dispose]()
})

describe('fnd complete', () => {
  const cases: [words: string[], values: string[], ending: string][] = [
    [['dep'], ['deploy'], 'space'],
    [['trig'], ['triggers'], 'space'],
    [['config', ''], ['list', 'get', 'set', 'unset', 'help'], 'space'],
    [['help', 'fns', 'up'], ['update'], 'space'],
    [['calls', '--lim'], ['--limit'], 'space'],
    [['deploy', '--mem'], ['--memory'], 'space'],
    [['deploy', '--network', ''], ['host', 'none'], 'space'],
    [['deploy', '--network=n'], ['--network=none'], 'space'],
    [['deploy', '--network', '=', 'n'], ['none'], 'space'],
    [['deploy', '--network', '='], ['host', 'none'], 'space'],
    [['deploy', ''], [], 'files'],
    [['serve', '--data', ''], [], 'files'],
    [['deploy', '--app', ''], ['blog', 'shop'], 'space'],
    [['apps', 'show', 's'], ['shop'], 'space'],
    [['call', ''], ['blog/', 'shop/'], 'more'],
    [['call', 'shop/'], ['shop/pay'], 'space'],
    [['call', '-d', 'x', 'shop/p'], ['shop/pay'], 'space'],
    [['call', 'shop/pay', ''], [], 'space'],
    [['call', 'nowhere/'], [], 'space'],
    [['config', 'set', 'sh'], ['shop', 'shop/'], 'more'],
    [['triggers', 'show', 'shop/pay/'], ['shop/pay/hook'], 'space'],
    [['completion', ''], ['bash', 'zsh', 'fish'], 'space'],
    [['--url', unreachable.url, 'call', ''], [], 'more'],
  ]
  for (const [words, values, ending] of cases) {
    test(words.join(' '), async () => {
      const { stdout } = await runInProcess(['complete', '--', ...words], { server })
      const lines = stdout.trimEnd().split('\n')
      expect(lines.at(-1)).toBe(`:${ending}`)
      expect(lines.slice(0, -1).map(line => line.split('\t')[0] ?? '')).toEqual(values)
    })
  }
})
