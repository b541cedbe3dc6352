/** A command in a running container, with each daemon and each way to reach its processes. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { Container } from '../../../src/exec/docker/container/container.ts'
import {
  type EnterOptions,
  ServiceContainer,
} from '../../../src/exec/docker/enter/service-container.ts'
import { specOf } from '../../contract/driver.ts'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { openDockerDriver } from './docker-driver.ts'
import { startPodman } from './podman.ts'
import { makeServiceImages } from './service-images.ts'
import { countSleepers, sleepersLine, uniqueSeconds } from './sleepers.ts'

setDefaultTimeout(120_000)

const output = { output: () => undefined }

describe.each([
  ['Docker', 'the host'],
  ['Docker', 'inside'],
  ['podman', 'the host'],
])('%s, with signals from %s', (kind, from) => {
  const resources = new AsyncDisposableStack()
  const notices: string[] = []
  let container: Container
  let open: (options?: {
    isRootForbidden?: boolean
    createdMs?: number
  }) => Promise<ServiceContainer>
  let target: ServiceContainer

  beforeAll(async () => {
    const daemon = kind === 'Docker' ? await Daemon.start() : await startPodman()
    resources.defer(() => daemon.stop())
    await makeServiceImages(daemon.docker, ['httpd'])
    const env = { DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' }
    const { engine } = resources.use(await openDockerDriver({ env, output }))
    const handle = await daemon.docker.createContainer({
      Image: 'like-httpd:1',
      Cmd: ['sleep', '600'],
      HostConfig: { NetworkMode: 'none', Init: true },
    })
    await handle.start()
    resources.defer(() => handle.remove({ force: true }))
    const spec = { ...specOf('like-httpd:1'), purpose: 'instance', process: 'web' } as const
    open = async ({ isRootForbidden = false, ...more } = {}) => {
      const base = { engine, id: handle.id, instanceId: 'one', output, stdout: undefined }
      const own = new Container({ ...base, ...more })
      if (from === 'the host') await own.fetchPid()
      const deps = { engine, config: { isRootForbidden }, onNotice: notices.push.bind(notices) }
      return new ServiceContainer(deps, own, spec, 'one')
    }
    target = await open()
    container = target.container
  })
  afterAll(async () => {
    await resources.disposeAsync()
    expect(notices).toEqual([])
  })

  async function enter(line: string, options: Partial<EnterOptions> = {}, into = target) {
    const chunks = { stdout: [] as Uint8Array[], stderr: [] as Uint8Array[] }
    const command = await into.enter({
      words: ['sh', '-c', line],
      env: {},
      hasInput: true,
      awaitsBackground: false,
      ...options,
      onOutput(stream, chunk) {
        chunks[stream].push(chunk)
        return options.onOutput?.(stream, chunk)
      },
    })
    const result = command.ended.then(end => {
      return {
        ...end,
        stdout: Buffer.concat(chunks.stdout),
        stderr: `${Buffer.concat(chunks.stderr)}`,
      }
    })
    return { command, result }
  }

  test('binary input comes back whole, with separate streams and the exit code', async () => {
    const bytes = randomBytes(3_000_000)
    const { command, result } = await enter('cat; sleep 0.3; id -u >&2; exit 42', { user: 'node' })
    await command.input.write(bytes)
    command.input.end()
    // The requests that keep a command alive go on after the end of its input.
    await command.input.write(new Uint8Array())
    command.input.end()
    const { stdout, ...rest } = await result
    expect(rest).toMatchObject({ kind: 'exit', code: 42, stderr: '1001\n' })
    expect(stdout.equals(bytes)).toBe(true)
  })

  test('a command runs in the folder that it names, which must exist', async () => {
    const { result } = await enter('pwd', { workdir: '/etc' })
    expect(`${(await result).stdout}`).toBe('/etc\n')
    for (const workdir of ['/missing', '/etc/passwd']) {
      await expect(enter('pwd', { workdir })).rejects.toMatchObject({
        code: 'enter-failed',
        detail: `it has no folder ${workdir}; correct --workdir`,
      })
    }
  })

  // podman itself drops output if a command exits with unread input.
  test.each(kind === 'podman' ? [0] : [0, 8_000_000])(
    'a receiver that stalls after the exit loses no output, with %d bytes of unread input',
    async inputBytes => {
      const mark = `/tmp/${uniqueSeconds()}`
      // Docker discards what is left two seconds after the exit.
      const stall = enter(`until test -e ${mark}; do sleep 0.1; done; sleep 3`)
      const stalled = stall.then(({ result }) => result).then(() => undefined)
      // The reader stalls with as much unread output as the daemon and its pipes can hold.
      const line = `while timeout 1 head -c 32768 /dev/zero; do n=$((n + 1)); done; echo $n >&2; touch ${mark}`
      const { command, result } = await enter(line, { onOutput: () => stalled })
      if (inputBytes > 0) void command.input.write(new Uint8Array(inputBytes))
      const { stdout, stderr, ...end } = await result
      expect(end).toMatchObject({ kind: 'exit', code: 0 })
      const blocks = Number(/^\d+$/m.exec(stderr)?.[0])
      expect(stdout.length).toBeGreaterThanOrEqual(blocks * 32_768)
      expect(stdout.length).toBeLessThan(8 * 2 ** 20)
    },
  )

  if (from === 'the host') {
    test('a background process that writes to a stalled receiver holds up nothing', async () => {
      const stalled = Promise.withResolvers<void>()
      const { result } = await enter('yes & sleep 0.5', { onOutput: () => stalled.promise })
      expect(await (await enter('sleep 4')).result).toMatchObject({ code: 0 })
      stalled.resolve()
      expect(await result).toMatchObject({ kind: 'exit', code: 0 })
    })
  }

  test('a stop ends its children and daemons, and no other command', async () => {
    const [own, foreign] = [uniqueSeconds(), uniqueSeconds()]
    const { command } = await enter(`trap '' TERM; ${sleepersLine(own)}`, { user: 'node' })
    const other = await enter(sleepersLine(foreign), { user: 'node' })
    await until(() => countSleepers(own) + countSleepers(foreign) === 6, 'both run')
    await command.stop(100)
    expect([countSleepers(own), countSleepers(foreign)]).toEqual([0, 3])
    const adopted = await open({ createdMs: 1 })
    await other.command.stop(100)
    expect(await (await enter('true', {}, adopted)).result).toMatchObject({ code: 0 })
  })

  test('background processes are stopped at the end, or waited for', async () => {
    const seconds = uniqueSeconds()
    const left = await enter(`setsid sleep ${seconds} >/dev/null 2>&1 & sleep 0.2`)
    expect((await left.result).stderr).toContain('stopped the background processes')
    expect(countSleepers(seconds)).toBe(0)
    const line = `(sleep 3; touch /tmp/${seconds}) >/dev/null 2>&1 &`
    await (await enter(line, { awaitsBackground: true })).result
    expect(await (await enter(`test -e /tmp/${seconds}`)).result).toMatchObject({ code: 0 })
  })

  test('the adoption of a container stops the commands that were left in it', async () => {
    const seconds = uniqueSeconds()
    const { result } = await enter(sleepersLine(seconds))
    await until(() => countSleepers(seconds) === 3, 'it runs')
    await open({ createdMs: 1 })
    expect(await result).toMatchObject({ kind: 'exit', code: 129 })
    await until(() => countSleepers(seconds) === 0, 'its processes are gone')
  })

  test('a start waits for a pause, and a running command delays none', async () => {
    const running = await enter('cat')
    const thaw = await container.freeze()
    const isWaiting = Promise.withResolvers<void>()
    const waiting = enter('exit 5', { onPaused: isWaiting.resolve })
    await isWaiting.promise
    await thaw[Symbol.asyncDispose]()
    expect(await (await waiting).result).toMatchObject({ code: 5 })

    let areDone = false
    const many = Promise.all([1, 2, 3, 4, 5, 6].map(async () => (await enter('true')).result))
    void many.finally(() => (areDone = true))
    while (!areDone) {
      await (await container.freeze())[Symbol.asyncDispose]()
      await Bun.sleep(100)
    }
    for (const end of await many) expect(end).toMatchObject({ code: 0 })
    running.command.input.end()
    expect(await running.result).toMatchObject({ code: 0 })
  })

  test('a missing program or user fails the start, and root can be forbidden', async () => {
    const missing = enter('', { words: ['no-such-program'] })
    await expect(missing).rejects.toMatchObject({ code: 'enter-no-program' })
    await expect(enter('true', { user: 'ghost' })).rejects.toThrow('ghost')
    const strict = await open({ isRootForbidden: true })
    for (const user of ['root', '0', '0:1001'])
      await expect(enter('true', { user }, strict)).rejects.toThrow('FND_FORBID_CONTAINER_ROOT')
    expect(`${(await (await enter('id -u', { user: 'node' }, strict)).result).stdout}`).toBe(
      '1001\n',
    )
  })
})
