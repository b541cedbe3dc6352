/** A daemon that stalls or dies never costs a service with state its stop signal. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { $ } from 'bun'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { notingServer } from './noting-server.ts'
import { makeServiceImage } from './service-images.ts'
import { sharedDaemon } from './shared.ts'

setDefaultTimeout(300_000)

const longMs = 90_000

const daemon = await sharedDaemon(docker =>
  makeServiceImage(docker, 'httpd', 'server:1', ['CMD ["/server"]'], { '/server': notingServer }),
)

/** Passes requests on to the daemon, and freezes that just before it gets a certain one. */
function openTap(path: string) {
  let armed: { verb: string; reached: () => void } | undefined
  const server = createServer({ allowHalfOpen: true }, client => {
    const inner = connect({ path: daemon.host.replace('unix://', ''), allowHalfOpen: true })
    client.on('data', bytes => {
      if (armed === undefined || !bytes.includes(`/${armed.verb}`)) return
      daemon.freeze()
      armed.reached()
      armed = undefined
    })
    client.on('error', () => inner.destroy()).pipe(inner)
    inner.on('error', () => client.destroy()).pipe(client)
  }).listen(path)
  return {
    freezeAt: (verb: string) =>
      new Promise<void>(reached => {
        armed = { verb, reached }
      }),
    [Symbol.dispose]: () => void server.close(),
  }
}

async function nodeWithDatabase() {
  await using stack = new AsyncDisposableStack()
  const socket = join(daemon.dir, `${crypto.randomUUID().slice(0, 8)}.sock`)
  const tap = stack.use(openTap(socket))
  const fnd = stack.use(new Fnd({ DOCKER_HOST: `unix://${socket}`, FND_NETWORK_POOL_SIZE: '0' }))
  stack.defer(async () => {
    daemon.thaw()
    await fnd.stop('SIGKILL')
    await $`docker -H ${daemon.host} ps -aq | xargs -r docker -H ${daemon.host} rm -f`.quiet()
  })
  await fnd.start()
  const work = stack.use(new Workspace(fnd))
  await work.ok(
    `deploy --image server:1 --pull never --port 80 --app shop --name db --volume /data --stop-timeout 30`,
  )
  const history = () => $`cat ${fnd.dataDir}/volumes/*/*/files/*/history`.text()
  const waitForDown = () =>
    until(() => fnd.logText().includes('the Docker daemon is down'), 'fnd notices', longMs)
  return Object.assign(stack.move(), { fnd, work, tap, history, waitForDown })
}

const databaseId = async () =>
  (await $`docker -H ${daemon.host} ps -q --filter volume=/data`.text()).trim()
const writeRow = (id: string) =>
  $`docker -H ${daemon.host} exec ${id} sh -c 'echo x >> /data/rows'`.quiet()

/** Starts a snapshot, and returns when the daemon has stalled at that request of it. */
async function stallSnapshot(node: Awaited<ReturnType<typeof nodeWithDatabase>>, verb: string) {
  // Only a snapshot with changes pauses the container. This one puts off the periodic snapshot,
  // which could otherwise save the new row first.
  await node.work.ok('volumes snapshot shop/db')
  await writeRow(await databaseId())
  const frozen = node.tap.freezeAt(verb)
  const snapshot = node.work.run('volumes snapshot shop/db')
  expect(await Promise.race([frozen.then(() => 'stalled'), snapshot])).toBe('stalled')
  return { snapshot }
}

test.each(['pause', 'unpause'])('a stall at the %s of a snapshot kills nothing', async verb => {
  await using node = await nodeWithDatabase()
  const { work, waitForDown } = node
  const { snapshot } = await stallSnapshot(node, verb)
  await waitForDown()
  await snapshot
  daemon.thaw()
  const takesSnapshot = async () => (await work.run('volumes snapshot shop/db')).code === 0
  await until(takesSnapshot, 'snapshots work again', longMs)
  expect(await work.get('/t/shop/db/history')).toBe('started\n')
})

test('a database runs on while the daemon stalls at its resume', async () => {
  await using node = await nodeWithDatabase()
  const { snapshot } = await stallSnapshot(node, 'unpause')
  expect(await node.work.get('/t/shop/db/history')).toBe('started\n')
  daemon.thaw()
  await snapshot
})

test('snapshots that meet a docker exec leave the database running', async () => {
  await using node = await nodeWithDatabase()
  const { work } = node
  const id = await databaseId()
  const write = () => writeRow(id)
  let isOver = false
  const writers = [1, 2].map(async () => {
    while (!isOver) await write().nothrow()
  })
  // About every third pause meets the start of a command.
  for (let round = 0; round < 12; round++) await work.run('volumes snapshot shop/db')
  isOver = true
  await Promise.all(writers)
  await until(async () => (await write().nothrow()).exitCode === 0, 'it is resumed', longMs)
  await work.ok('volumes snapshot shop/db')
  expect(await work.get('/t/shop/db/history')).toBe('started\n')
})

test('a stall at the stop signal does not delay it for long', async () => {
  await using node = await nodeWithDatabase()
  const { work, tap, history } = node
  const frozen = tap.freezeAt('kill')
  const stop = work.run('stop shop/db')
  await frozen
  await until(async () => (await history()).includes('stopped'), 'it has stopped', longMs)
  daemon.thaw()
  await stop
  await work.ok('start shop/db')
  expect(await work.get('/t/shop/db/history')).toBe('started\nstopped\nstarted\n')
})

test('a node that shuts down while the daemon is down still stops it in order', async () => {
  await using node = await nodeWithDatabase()
  await node.work.ok('fns update shop/db --stop-timeout 8')
  daemon.freeze()
  await node.waitForDown()
  expect(await node.fnd.stop()).toBe(0)
  expect(await node.history()).toBe('started\nstopped\n')
})

test('a node that shuts down leaves it to the next run if it is frozen', async () => {
  await using node = await nodeWithDatabase()
  const { fnd, work, waitForDown } = node
  await work.ok('fns update shop/db --stop-timeout 3')
  const { snapshot } = await stallSnapshot(node, 'unpause')
  await waitForDown()
  await snapshot
  await fnd.stop()
  daemon.thaw()
  await fnd.start()
  expect(await work.get('/t/shop/db/history')).toBe('started\n')
})
