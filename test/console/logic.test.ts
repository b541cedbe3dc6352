import { expect, test } from 'bun:test'
import { makeProgram } from '../../src/cli/program.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { appUrlsOf } from '../../src/console/lib/addresses.ts'
import { commands } from '../../src/console/lib/commands.ts'
import { type Entry, overriderOf } from '../../src/console/lib/environment.ts'
import {
  bytes,
  duration,
  indentJson,
  isBrokenJson,
  percent,
  webUrl,
} from '../../src/console/lib/format.ts'
import { limits } from '../../src/console/lib/limits.ts'
import { LineBuffer, linesMax, segmentsOf } from '../../src/console/lib/log-lines.ts'
import { hasOnlyLocalData, problemOf } from '../../src/console/lib/problems.ts'
import { fnHref, parseRoute } from '../../src/console/lib/route.ts'
import type { WireRankedFn } from '../../src/wire/history.ts'

const terminal = new Terminal()

/** Runs a line in bash with a stand-in for fnd, and parses its arguments with the real program. */
async function parse(line: string): Promise<string[]> {
  const script = `fnd() { printf '%s\\0' "$@"; }; ${line.replace(/ > fnd\.log$/, '')}`
  const argv = Bun.spawnSync(['bash', '-c', script]).stdout.toString().split('\0').slice(0, -1)
  const program = makeProgram({ argv, env: {}, terminal })
  // Throwing here keeps every action from running.
  program.hook('preAction', (_, command) => {
    throw [...command.args, ...Object.values(command.opts()).map(String)]
  })
  const outcome = await program.parseAsync(argv, { from: 'user' }).catch(thrown => thrown)
  if (Array.isArray(outcome)) return outcome
  throw new Error(`${line} does not parse`, { cause: outcome })
}

const odd = ['shop/pay', '--json', `a'b "c" $(echo d) \\ *\n!~é`, "\x1b[201~\u202e'\\n\tf"]

test.each(odd)('every command parses, and passes %j on unchanged', async word => {
  const filter = { fn: word, state: 'failed', key: word }
  const lines: Record<Exclude<keyof typeof commands, 'join'>, string[]> = {
    functions: [commands.functions(word)],
    renewCertificate: [commands.renewCertificate(word)],
    showApp: [commands.showApp(word)],
    setQuota: [commands.setQuota(word, '512'), commands.setQuota(word, '')],
    enableRedis: [commands.enableRedis(word)],
    updateFn: limits.map(({ flag, field }) =>
      commands.updateFn(word, { [flag]: field ? '5' : '' }),
    ),
    showFn: [commands.showFn(word)],
    test: [commands.test('a/b', { method: 'PUT', path: '/?a&b', headers: ['A: b'], body: word })],
    rollBack: [commands.rollBack(word, 3)],
    rollBackApp: [commands.rollBackApp(word, 3)],
    scale: [commands.scale(word, ['worker=2'])],
    snapshot: [commands.snapshot(word)],
    traffic: [commands.traffic(word, { 3: 10, 4: 20 })],
    setConfig: [commands.setConfig(word, 'KEY', word)],
    unsetConfig: [commands.unsetConfig('a/b', word)],
    setSecret: [commands.setSecret(word, 'KEY')],
    unsetSecret: [commands.unsetSecret(word, 'KEY')],
    service: (['restart', 'stop', 'start'] as const).map(verb => commands.service(verb, word)),
    logs: [
      commands.logs({ app: 'a', search: word, since: '1h', stream: 'stderr' }, true),
      commands.logs({ fn: word, process: 'worker.1', version: 'v3' }, false),
    ],
    downloadLogs: [commands.downloadLogs({ fn: word, until: '2027-01-31T07:00:00.000Z' })],
    calls: [commands.calls(filter)],
    call: (['show', 'cancel', 'redrive', 'drop'] as const).map(verb => commands.call(verb, word)),
    replay: [commands.replay('ID', word)],
    changeCalls: [commands.changeCalls('redrive', filter)],
    queue: [commands.queue('pause', word)],
    schedule: [commands.schedule('run', 'a/b', word)],
    createToken: [commands.createToken('ci', { role: 'read', app: word, ttl: '1d' })],
    revokeToken: [commands.revokeToken(word)],
    audit: [commands.audit({ actor: word, app: undefined, action: 'fn' })],
    deploy: [commands.deploy('hello.ts', word)],
    invoke: [commands.invoke(word)],
    // These take no text of a user.
    ...{ status: [], apps: [], schedules: [], nodes: [], node: [], joinToken: [], tokens: [] },
  }
  for (const line of Object.values(lines).flat()) {
    expect(await parse(line), line).toContain(word)
    expect(line).not.toMatch(/[^\n\P{Cc}]|\u202e/u)
  }
})

test('the commands without text parse, and a body is never taken for a file', async () => {
  const { status, schedules, nodes, tokens, functions, apps } = commands
  for (const command of [status, schedules, nodes, tokens, functions, apps]) await parse(command())
  expect(await parse(commands.node('transfer', 2))).toEqual(['2'])
  expect(await parse(commands.joinToken('24h'))).toEqual(['86400'])
  expect(await parse(commands.replay('ID', ''))).toEqual(['ID', ''])
  expect(commands.replay('ID', '@a')).toBe('printf %s @a | fnd calls redrive ID --data -')
})

test("secrets override variables, and a function's values those of its app", () => {
  const all = (['variable', 'secret'] as const).flatMap(kind =>
    (['app', 'function'] as const).map((owner): Entry => ({ kind, owner, name: 'A', value: '' })),
  )
  const overriders = (entries: Entry[]) => entries.map(one => overriderOf(one, entries, 'shop/db'))
  expect(overriders(all)).toEqual([...Array(3).fill('a secret of shop/db'), undefined])
  expect(overriders(all.slice(1, 3))).toEqual(['a secret of the app', undefined])
  expect(overriders(all.slice(0, 2))).toEqual(['a variable of shop/db', undefined])
  expect(overriderOf({ kind: 'variable', owner: 'app', name: 'B' }, all, 'shop/db')).toBeUndefined()
})

test('only input of a JSON type must be JSON', () => {
  const types = [
    'Application/JSON; charset=utf-8',
    'application/ld+json',
    'application/jsonl',
    null,
  ]
  expect(types.map(type => isBrokenJson(type, '{'))).toEqual([true, true, false, false])
  expect(isBrokenJson('application/json', '{}')).toBe(false)
})

test('a route keeps any name and filter', () => {
  const params = { search: 'a&b #c+/%', fn: 'a/b' }
  const path = ['functions', 'é', '?#%']
  expect(parseRoute(fnHref('é/?#%', { ...params, empty: '' }))).toEqual({ path, params })
  expect(parseRoute('#/%zz').path).toEqual(['%zz'])
})

test('figures are short, and never round a share to none or all', () => {
  const shares = [percent(1, 1e5), percent(9999, 1e4), percent(0, 0), percent(1, 1)]
  expect(shares).toEqual(['<0.1%', '99%', '0%', '100%'])
  expect([0.123, 999.7, 59_900].map(duration)).toEqual(['0.12 ms', '1 s', '1 min'])
  expect([0, 1536].map(bytes)).toEqual(['0 B', '1.5 KiB'])
  expect(webUrl('javascript:alert(1)')).toBeUndefined()
})

test('rare errors need no attention, unless the queue is behind too', () => {
  const fn = { problem: 'failing', calls: 1000, errors: 9, queue_failures: 0, queue_oldest_ms: 0 }
  const changes = [{}, { errors: 10 }, { queue_failures: 1 }, { queue_oldest_ms: 60_000 }]
  const problems = changes.map(change =>
    problemOf({ ...fn, withdrawn_errors: 0, ...change } as WireRankedFn),
  )
  expect(problems).toEqual([undefined, 'failing', 'failing', 'behind'])
})

test('the errors of a withdrawn version do not make a rare error an alarm', () => {
  const fn = { problem: 'failing', calls: 1000, errors: 51, queue_failures: 3, queue_oldest_ms: 0 }
  const problems = [50, 40].map(withdrawn_errors =>
    problemOf({ ...fn, withdrawn_errors } as WireRankedFn),
  )
  expect(problems).toEqual([undefined, 'failing'])
})

test('data is only local without another node and without an off-site backup', () => {
  const of = (learners: number[], last_offsite_at: string | null) =>
    hasOnlyLocalData({ cluster: { voters: [1], learners }, last_offsite_at })
  expect([of([], null), of([2], null), of([], '2026-01-01T00:00:00Z')]).toEqual([
    true,
    false,
    false,
  ])
})

test("an app's addresses begin with its domains, and end with its functions", () => {
  const trigger = (fn_id: string, more = {}) => ({
    fn_id,
    annotations: { 'fnproject.io/trigger/httpEndpoint': `https://fn.example/t/${fn_id}`, ...more },
  })
  const triggers = [
    trigger('pay'),
    trigger('api'),
    trigger('admin', { 'fnd.io/default-host': 'admin.apps.example' }),
    trigger('web', { 'fnd.io/host': ['shop.example', 'shop.example/api/*'] }),
  ]
  expect(appUrlsOf(triggers, ['api', 'admin', 'web'])).toEqual([
    'https://shop.example',
    'https://shop.example/api',
    'https://admin.apps.example',
    'https://fn.example/t/api',
    'https://fn.example/t/pay',
  ])
})

test('indenting JSON keeps its numbers and strings', () => {
  const text = indentJson('{"id":12345678901234567890, "a":["x, \\"{",{}]}')
  expect(text).toBe('{\n  "id": 12345678901234567890,\n  "a": [\n    "x, \\"{",\n    {}\n  ]\n}')
  expect(indentJson('{a: 1}')).toBe('{a: 1}')
})

test('a log line keeps only colours, and marks literal matches', () => {
  expect(segmentsOf('\x1b[2J\x1b[31mA.b axb', 'a.B')).toEqual([
    { text: 'A.b', color: 'ansi-red', isMatch: true },
    { text: ' axb', color: 'ansi-red', isMatch: false },
  ])
})

test('the buffer of lines is bounded, and knows the latest position', () => {
  const origin = {
    app: 'a',
    app_id: '1',
    fn: 'f',
    fn_id: '2',
    call_id: '',
    node: 1,
    process: null,
    version: 1,
  }
  const line = (cursor: string) => ({ ...origin, time: '', stream: 'stdout', text: 'a', cursor })
  const buffer = new LineBuffer()
  buffer.add([line('10-1'), ...Array.from({ length: linesMax }, () => line('9-2'))])
  expect([buffer.lines.length, buffer.dropped, buffer.cursor]).toEqual([linesMax, 1, '10-1'])
  expect(buffer.widths).toHaveLength(linesMax)
})
