/** `fnd exec`, from the compiled command line to the sandbox. */
import { beforeAll, expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { bareEnv, lineReader, runCli, spawnCli } from '../cli/run-cli.ts'
import { clusterTimeoutMs, LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { binary, type Fnd, sharedFnd } from '../e2e/fnd.ts'
import { commandOf, isAlive, processIds } from '../processes.ts'
import { until } from '../until.ts'
import { respondsWith, sharedWorkspace, Workspace } from './workspace.ts'

const server = sharedFnd()
const files = {
  'web/Procfile': 'web: node a.js',
  'web/a.js': "require('http').createServer((_, res) => res.end()).listen(process.env.PORT)",
  'web/note.txt': 'first',
  'plain.js': respondsWith('plain'),
}
const work = sharedWorkspace(server, files)
const deployFlags = '--app shop --memory 64 --no-check --min-instances 0'
let path = ''

beforeAll(async () => {
  await work.ok(`deploy web ${deployFlags} --config COLOUR=red`)
  await work.ok('secrets set shop KEY=hidden')
  path = `/fnd/v1/fns/${(await work.json('fns show shop/web')).id}/exec`
})

const argsOf = (...command: string[]) => ['exec', 'shop/web', '--', ...command]
const exec = (...command: string[]) => runCli(argsOf(...command), { server })

/** Starts a command with a child in a session of its own, and waits until both run. */
async function startSleepers(on: Pick<Fnd, 'url' | 'token'>) {
  const seconds = `600.${randomBytes(4).readUInt32BE()}`
  const line = `command -v setsid && setsid sleep ${seconds} & sleep ${seconds} & sleep ${seconds}`
  const caller = spawnCli(argsOf(line), { server: on })
  const count = () =>
    processIds().filter(pid => commandOf(pid)[1] === seconds && isAlive(pid)).length
  await until(() => count() >= 2, 'the command runs')
  return { caller, count, ended: () => until(() => count() === 0, 'all its processes are gone') }
}

async function copyThrough(on: Fnd, bytes: Buffer): Promise<void> {
  const env = bareEnv({ server: on })
  const child = Bun.spawn([binary, ...argsOf('cat')], { env, stdin: bytes })
  expect(bytes.equals(await child.stdout.bytes())).toBe(true)
  expect(await child.exited).toBe(0)
}

test('it has the code, config and secrets, separate streams, and the exit code', async () => {
  const result = await exec('cat note.txt; echo " $COLOUR $KEY $FND_PROCESS"; echo oh >&2; exit 42')
  expect(result).toEqual({ stdout: 'first red hidden exec\n', stderr: 'oh\n', exitCode: 42 })
  expect((await exec('printf', '<%s>', "it's $KEY", '', '--json')).stdout).toBe(
    "<it's $KEY><><--json>",
  )
  expect((await exec('kill -KILL $$')).exitCode).toBe(137)
  expect((await exec('no-such-program')).exitCode).toBe(127)
  expect(await work.ok('logs shop/web')).not.toContain('hidden')
})

test('node runs a script from its input', async () => {
  const stdin = `console.log(require('fs').readFileSync('note.txt', 'utf8'), process.argv[2])`
  expect((await runCli(argsOf('node'), { server, stdin })).stdout).toBe('first undefined\n')
  expect((await runCli(argsOf('node', '-', 'one'), { server, stdin })).stdout).toBe('first one\n')
})

test('the audit log names the program and no argument', async () => {
  await exec('echo', 'password1')
  await exec('PASSWORD=password2 true')
  const audit = await work.ok('audit')
  expect(audit).toMatch(/fn\.exec .*shop.*web.* echo \(arguments not recorded\)/)
  expect(audit).not.toContain('password')
})

test('binary input comes back whole, and unread input does not delay the exit', async () => {
  await copyThrough(server, randomBytes(6_000_000))
  const stdin = 'x'.repeat(4_000_000)
  expect((await runCli(argsOf('head -c 3'), { server, stdin })).stdout).toBe('xxx')
})

test('output waits for a reader that does not read', async () => {
  const response = await server.request('POST', path, { command: ['head -c 99000000 /dev/zero'] })
  const isBlocked = async () => {
    const pid = processIds().find(one => commandOf(one)[2] === '99000000')
    const written = async () => /wchar: \d+/.exec(await Bun.file(`/proc/${pid}/io`).text())?.[0]
    return pid !== undefined && (await written()) === (await Bun.sleep(300).then(written))
  }
  await until(isBlocked, 'the command is blocked')
  expect(await server.currentMetric('fnd_exec_commands')).toBe(1)
  await response.body?.cancel()
  await until(async () => (await server.metric('fnd_exec_commands')) === 0, 'it has ended')
})

test('input that is sent twice arrives once', async () => {
  const response = await server.request('POST', path, { command: ['cat'] })
  const nextLine = lineReader(response.body as ReadableStream<Uint8Array>)
  const next = async () => JSON.parse(await until(async () => (await nextLine()) || undefined))
  const { id } = await next()
  const send = (input: object) => server.api('POST', `${path}/${id}/input`, input)
  expect(await send({ offset: 0, data: btoa('ab') })).toEqual({ offset: 2 })
  expect(await send({ offset: 0, data: btoa('abc'), end: true })).toEqual({ offset: 2 })
  expect(await next()).toEqual({ event: 'stdout', data: btoa('ab') })
  await send({ offset: 2, data: btoa('c'), end: true })
  expect(await next()).toEqual({ event: 'stdout', data: btoa('c') })
  expect(await next()).toMatchObject({ event: 'exit', code: 0 })
})

test('a terminal has a size, Ctrl-C and job control, and the local one is restored', async () => {
  let screen = ''
  await using terminal = new Bun.Terminal({
    rows: 30,
    cols: 90,
    data: (_, bytes) => {
      screen += Buffer.from(bytes)
    },
  })
  const modes = () => [terminal.localFlags, terminal.outputFlags].join()
  const cooked = modes()
  const open = async (...command: string[]) => {
    screen = ''
    const caller = Bun.spawn([binary, ...argsOf(...command)], {
      env: bareEnv({ server }),
      terminal,
    })
    await until(() => modes() !== cooked, 'the terminal is raw')
    return caller
  }
  const type = async (keys: string, expected: RegExp) => {
    screen = ''
    terminal.write(keys)
    await until(() => expected.test(screen), `the screen shows ${expected}`)
  }
  const shell = await open('sh')
  await type('stty size </dev/tty; tty\n', /30 90\s+\/dev\//)
  await type(`sh -c 'trap "stty size; exit" WINCH; echo A$?; while sleep .1; do :; done'\n`, /A0/)
  terminal.resize(100, 40)
  shell.kill('SIGWINCH')
  await type('', /40 100/)
  await type("sh -c 'echo B$?; exec sleep 600'\n", /B0/)
  await type('\x1a', /Stopped/)
  await type("kill -9 %%; sh -c 'echo C$((1+1)); exec sleep 600'\n", /C2/)
  await type('\x03', /\^C/)
  await type('echo D$?; seq 20000; exit 7\n', /D130[\s\S]*\n20000\r/)
  expect(await shell.exited).toBe(7)
  expect(modes()).toBe(cooked)

  const killed = await open('sh')
  killed.kill('SIGTERM')
  expect(await killed.exited).toBe(143)
  expect(modes()).toBe(cooked)
})

test('a deploy does not end a command, and the death of its caller does', async () => {
  const { caller, count, ended } = await startSleepers(server)
  work.write({ 'web/note.txt': 'second' })
  await work.ok(`deploy web ${deployFlags}`)
  expect((await exec('cat', 'note.txt')).stdout).toBe('second')
  expect(count()).toBeGreaterThanOrEqual(2)
  caller.kill('SIGKILL')
  await ended()
  work.write(files)
  await work.ok(`deploy web ${deployFlags}`)
})

test("a command counts against the app's quota, and ends with its token", async () => {
  const { token } = await work.json('tokens create ci --role deploy --app shop')
  await until(async () => (await server.metric('fnd_exec_commands')) === 0)
  await work.ok('apps update shop --memory-quota 150')
  const { caller, ended } = await startSleepers({ url: server.url, token })
  expect((await exec('true')).stderr).toContain(
    "64 MiB free within the app's memory quota of 150 MiB, beside the instance that serves",
  )
  await work.ok('tokens revoke ci')
  await ended()
  expect(await caller.exited).toBe(4)
  const annotations = { 'fnd.io/memory-quota': '' }
  await server.api('PUT', `/v2/apps/${await server.appId('shop')}`, { annotations })
})

test('it runs in the files of a function, but not in an image or for a web page', async () => {
  await work.ok('deploy plain.js --app other --no-check')
  expect(await work.ok('exec other/plain -- ls')).toContain('plain.js')
  await server.create('image', 'example/image')
  expect(await work.fails('exec e2e/image -- ls')).toContain('cannot run in an image')
  const fromPage = await fetch(server.url + path, {
    method: 'POST',
    headers: { authorization: `Bearer ${server.token}`, origin: server.url },
    body: '{"command":["true"]}',
  })
  expect(fromPage.status).toBe(403)
})

test(
  'a drained node passes commands on, and a node that stops ends them',
  async () => {
    await using cluster = await LocalCluster.prepare(2)
    const [first, second] = [cluster.node(0), cluster.node(1)]
    await first.start()
    await second.start()
    using own = new Workspace(first, files)
    await own.ok(`deploy web ${deployFlags}`)
    await own.ok('nodes drain 2')
    await until(async () => (await second.api('GET', '/fnd/v1/nodes/2')).state !== 'active')
    await copyThrough(second, randomBytes(2_000_000))
    const killed = await startSleepers(second)
    expect(await first.currentMetric('fnd_exec_commands')).toBe(1)
    killed.caller.kill('SIGKILL')
    await killed.ended()

    const { caller, ended } = await startSleepers(second)
    await first.stop()
    await ended()
    expect(await caller.stderr.text()).toContain('its node is stopping')
    expect(await caller.exited).toBe(1)
  },
  clusterTimeoutMs,
)
