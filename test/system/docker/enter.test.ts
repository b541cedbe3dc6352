/** `fnd enter` and schedules that enter, from the compiled command line to the container. */
import { beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { bareEnv, runCli, spawnCli } from '../../cli/run-cli.ts'
import { sharedWorkspace, Workspace } from '../../deploy/workspace.ts'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { startDockerCluster } from './cluster.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImages } from './service-images.ts'
import { sharedDockerNode } from './shared.ts'
import { countSleepers, sleepersLine, uniqueSeconds } from './sleepers.ts'

const waitMs = 60_000
setDefaultTimeout(3 * waitMs)

const fetchPage = 'wget -qO- http://127.0.0.1:80/'
const dump = `${fetchPage} | gzip > /data/dump.gz`
const image = "image: 'like-httpd:1', pull: never, mode: service, port: 80"
const files = {
  'app.yaml': `name: shop
functions:
  db: { ${image}, volumes: [/data], tcp: [80], config: { COLOUR: red },
    schedules: {
      inside: { cron: '@yearly', command: '${dump}', enter: true },
      beside: { cron: '@yearly', command: '${dump}' } } }
  web: { ${image}, min_instances: 0, idle_timeout: 1 }
  jobs: { ${image}, commands: { web: none, worker: sleep 600 } }
`,
  'plain/Procfile': 'web: node a.js',
  'plain/a.js': "require('http').createServer((_, res) => res.end()).listen(process.env.PORT)",
}

const { daemon, fnd } = await sharedDockerNode(docker => makeServiceImages(docker, ['httpd']))
const work = sharedWorkspace(fnd, files)

beforeAll(() => work.ok('deploy'))

const enter = (name: string, ...command: string[]) =>
  runCli(['enter', name, '--', ...command], { server: fnd })

async function startSleepers(name: string, server = fnd) {
  const seconds = uniqueSeconds()
  const caller = spawnCli(['enter', name, '--', sleepersLine(seconds)], { server })
  await until(() => countSleepers(seconds) === 3, 'the command runs', waitMs)
  const ended = () => until(() => countSleepers(seconds) === 0, 'its processes are gone', waitMs)
  return { caller, seconds, ended }
}

async function addSchedule(name: string, command: string, server = fnd): Promise<void> {
  const args = [
    'schedules',
    'add',
    name,
    '@yearly',
    '--name',
    'own',
    '--enter',
    '--command',
    command,
  ]
  expect((await runCli(args, { server })).stdout).toContain('runs in the running container')
}

async function runSchedule(name: string, schedule: string, on = work) {
  const id = (await on.ok(`schedules run ${name} ${schedule}`)).trim()
  return { id, ...(await on.run(`calls result ${id}`)) }
}

test('it has the localhost, variables and files of the container, and is audited', async () => {
  const result = await enter('shop/db', `${fetchPage}; echo " $COLOUR"; echo oh >&2; exit 42`)
  expect(result).toEqual({ stdout: 'hello from httpd red\n', stderr: 'oh\n', exitCode: 42 })
  await work.ok('enter shop/db --user node -- touch /tmp/hidden-argument')
  expect(await work.ok('enter shop/db', { stdin: 'stat -c %U /tmp/hidden-*' })).toBe('node\n')
  expect((await enter('shop/db', 'false | cat')).exitCode).toBe(1)
  const audit = await work.ok('audit')
  expect(audit).toMatch(/fn\.exec .*touch \(arguments not recorded\) in the running .*, as node/)
  expect(audit + (await work.ok('logs shop/db'))).not.toMatch(/hidden|httpd red/)
})

test('each failure says what to do, and stdout stays clean', async () => {
  expect(await enter('shop/db', 'psql')).toEqual({
    stdout: '',
    stderr: expect.stringMatching(/"psql".*not found/),
    exitCode: 127,
  })
  expect(await work.fails('enter shop/db -u ghost -- id')).toContain('unable to find user ghost')
  expect(await work.fails(`exec shop/db -- ${fetchPage}`)).toContain('use: fnd enter shop/db --')
  await work.ok('deploy plain --app other --name web --min-instances 0 --no-check')
  expect(await work.fails('enter other/web')).toContain('use: fnd exec other/web --')
  expect(await work.fails('exec other/web -- false')).not.toContain('fnd enter')
  const schedule = 'schedules add other/web @daily --enter'
  expect(await work.fails(`${schedule} --command ls`)).toContain('has no running container')
  expect(await work.fails(schedule)).toContain('give it a command')

  await enter('shop/jobs', 'mv', '/bin/sh', '/bin/no-sh')
  expect(await work.fails('enter shop/jobs')).toContain('the image has no /bin/sh')
  await work.ok('stop shop/jobs')
  expect(await work.fails('enter shop/jobs')).toMatch(/is stopped.*fnd exec shop\/jobs/)
})

test('a terminal has a size and Ctrl-C, and Docker keeps no keys for itself', async () => {
  let screen = ''
  await using terminal = new Bun.Terminal({
    rows: 30,
    cols: 90,
    data: (_, bytes) => {
      screen += Buffer.from(bytes)
    },
  })
  const type = async (keys: string, expected: RegExp) => {
    screen = ''
    terminal.write(keys)
    await until(() => expected.test(screen), `the screen shows ${expected}`, waitMs)
  }
  const cooked = terminal.localFlags
  const shell = Bun.spawn([binary, 'enter', 'shop/db'], { env: bareEnv({ server: fnd }), terminal })
  await until(() => terminal.localFlags !== cooked, 'the terminal is raw', waitMs)
  await type('stty size\n', /30 90/)
  await type(`sh -c 'trap "stty size; exit" WINCH; echo A$?; while sleep .1; do :; done'\n`, /A0/)
  terminal.resize(100, 40)
  shell.kill('SIGWINCH')
  await type('', /40 100/)
  await type("sh -c 'stty -ixon; echo B$?; exec sleep 600'\n", /B0/)
  await type('\x10', /\^P/)
  await type('\x11', /\^Q/)
  await type('\x03', /\^C/)
  await type('echo C$?; seq 20000; exit 7\n', /C130[\s\S]*\n20000\r/)
  expect(await shell.exited).toBe(7)
})

test('a command outlasts snapshots, and ends with its client or its container', async () => {
  const first = await startSleepers('shop/db')
  await enter('shop/db', 'touch', '/data/changed')
  await work.ok('volumes snapshot shop/db')
  expect(countSleepers(first.seconds)).toBe(3)
  first.caller.kill('SIGKILL')
  await first.ended()

  const second = await startSleepers('shop/db')
  await work.ok('restart shop/db --yes')
  expect(await second.caller.stderr.text()).toMatch(/the command was stopped: a deploy, restart/)
  expect(await second.caller.exited).toBe(1)
})

test('it starts a service that has scaled to zero, and keeps that running', async () => {
  const { id } = await work.json('fns show shop/web')
  const isIdle = async () => (await daemon.containersOf(id)).length === 0
  await until(isIdle, 'it has stopped as idle', waitMs)
  expect(await enter('shop/web', `sleep 4; ${fetchPage}`)).toMatchObject({ exitCode: 0 })
  await until(isIdle, 'it stops after the command', waitMs)
  await addSchedule('shop/web', fetchPage)
  expect((await runSchedule('shop/web', 'own')).code).toBe(0)
})

test('a scheduled dump works inside, and fails beside the server in spite of gzip', async () => {
  expect((await runSchedule('shop/db', 'beside')).stderr).toContain('exit code 1')
  expect((await runSchedule('shop/db', 'inside')).code).toBe(0)
  expect(await work.ok('enter shop/db -- zcat /data/dump.gz')).toBe('hello from httpd')

  await addSchedule('shop/db', 'echo "this is $FND_SCHEDULE"; false | gzip > /dev/null')
  const { id, stderr } = await runSchedule('shop/db', 'own')
  expect(stderr).toContain('exit code 1')
  expect(await work.ok(`logs ${id}`)).toContain('this is own')
  await addSchedule('shop/db', 'pg_dump')
  expect((await runSchedule('shop/db', 'own')).stderr).toMatch(/"pg_dump".*not found/)

  const seconds = uniqueSeconds()
  await addSchedule('shop/db', sleepersLine(seconds))
  const running = (await work.ok('schedules run shop/db own')).trim()
  await until(() => countSleepers(seconds) === 3, 'the command runs', waitMs)
  await work.ok(`calls cancel ${running} --yes`)
  await until(() => countSleepers(seconds) === 0, 'its processes are gone', waitMs)
})

test('after a crash, fnd stops the commands that it had left in a container', async () => {
  await enter('shop/db', 'touch', '/tmp/same-container')
  const { caller, seconds, ended } = await startSleepers('shop/db')
  await fnd.stop('SIGKILL')
  expect(await caller.exited).toBe(3)
  expect(countSleepers(seconds)).toBe(3)
  await fnd.start()
  await ended()
  await work.ok('enter shop/db -- test -e /tmp/same-container')
})

test('it works through a node without the container, also after a drain', async () => {
  await using own = new AsyncDisposableStack()
  const second = own.use(await Daemon.start({ bridge: true }))
  await makeServiceImages(second.docker, ['httpd'])
  const cluster = await startDockerCluster(own, [daemon, second])
  const server = cluster.node(2)
  const remote = own.use(new Workspace(server, files))
  await remote.ok('deploy', { server: cluster.node(0) })
  const bytes = randomBytes(5_000_000)
  const stdin = new Uint8Array(bytes)
  await remote.ok('enter shop/db -- dd of=/data/copy', { stdin })
  expect((await remote.ok('enter shop/db -w /data -- ls')).split(/\s/)).toContain('copy')
  expect(await remote.fails('enter shop/db --workdir /no -- ls')).toContain('has no folder /no')
  const killed = await startSleepers('shop/db', server)
  killed.caller.kill('SIGKILL')
  await killed.ended()
  // The queue does not know which node has the worker.
  await addSchedule('shop/jobs', 'pidof sleep', server)
  expect((await runSchedule('shop/jobs', 'own', remote)).code).toBe(0)

  const { caller } = await startSleepers('shop/db', server)
  const home = (await cluster.node(0).currentMetric('fnd_exec_commands')) === 1 ? 1 : 2
  await remote.ok(`nodes drain ${home}`)
  expect(await caller.stderr.text()).toMatch(/stopped: its (volume is moving|node is drained)/)
  const reader = spawnCli(['enter', 'shop/db', '--', 'cat', '/data/copy'], { server })
  expect(bytes.equals(await reader.stdout.bytes())).toBe(true)
  expect((await runSchedule('shop/db', 'inside', remote)).code).toBe(0)
})
