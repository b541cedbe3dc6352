/** Each procedure that gives a node other ids, after a crash that its containers have outlived. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { reservePeerPort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { binaryOf, releaseOf } from '../upgrade/releases.ts'
import { notingProject, notingServer } from './noting-server.ts'
import { makeServiceImage } from './service-images.ts'
import { sharedDaemon } from './shared.ts'

setDefaultTimeout(600_000)

const stoppedInOrder = 'started\nstopped\n'

const daemon = await sharedDaemon(docker =>
  makeServiceImage(docker, 'httpd', 'server:1', ['CMD ["/server"]'], { '/server': notingServer }),
)

const docker = async (...args: string[]) =>
  (await $`docker -H ${daemon.host} ${args}`.text()).split('\n').filter(Boolean)
const historyIn = (dataDir: string) => $`cat ${dataDir}/volumes/*/*/files/*/history`.text()

/** A node that has deployed the project, made a backup, and crashed. */
async function crashedNode(program = binary) {
  await using stack = new AsyncDisposableStack()
  const env = { DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0', ...(await reservePeerPort()) }
  const fnd = stack.use(new Fnd(env))
  stack.defer(async () => {
    await fnd.stop('SIGKILL')
    for (const id of await docker('ps', '-aq')) await docker('rm', '-f', id)
  })
  await fnd.start(program)
  const work = stack.use(new Workspace(fnd, { 'app.yaml': notingProject }))
  await work.ok('deploy')
  await work.ok(`backup ${fnd.dir}/fnd.backup`)
  await fnd.stop('SIGKILL')
  expect(await docker('ps', '-qf', 'label=fnd.io/fn-id')).toHaveLength(2)
  const run = (...args: string[]) => fnd.runBeside([binary, ...args])
  return Object.assign(stack.move(), { fnd, work, run, dir: fnd.dataDir })
}

const programs = [
  ['this build', async () => binary],
  ['0.6.0', () => binaryOf(releaseOf('b939a12'))],
] as const

test.each(programs)('recover stops what %s left, but not for a copy', async (_, program) => {
  await using node = await crashedNode(await program())
  const { dir, run } = node
  const before = await docker('ps', '-q')
  await $`cp -a ${dir} ${dir}.copy`
  expect((await run('recover', '--data', `${dir}.copy`, '--yes')).code).toBe(0)
  expect(await docker('ps', '-q')).toEqual(before)

  // The crash came during a snapshot, and the operator has renamed the directory and declines.
  const [db = ''] = await docker('ps', '-qf', 'volume=/data')
  await docker('pause', db)
  renameSync(dir, `${dir}.moved`)
  const { stderr } = await run('recover', '--data', `${dir}.moved`)
  expect(stderr).toContain(`stopping the container ${db}`)
  expect(await docker('ps', '-aq')).toEqual([])
  expect(await historyIn(`${dir}.moved`)).toBe(stoppedInOrder)
})

test('if recover cannot reach the daemon, the node stops them before it mounts', async () => {
  await using node = await crashedNode()
  const { fnd, work, dir } = node
  const withoutDaemon = ['env', `DOCKER_HOST=unix://${fnd.dir}/none.sock`, binary]
  const { code, stderr } = await fnd.runBeside([
    ...withoutDaemon,
    'recover',
    '--data',
    dir,
    '--yes',
  ])
  expect(code).toBe(0)
  expect(stderr).toContain('warning: containers that a crashed fnd has left may still run')
  await fnd.start()
  expect(await work.get('/t/shop/db/history')).toBe(`${stoppedInOrder}started\n`)
})

test.each(programs)('restore stops what %s left, but not for a drill', async (_, program) => {
  await using node = await crashedNode(await program())
  const { dir, run } = node
  const before = await docker('ps', '-q')
  expect((await run('restore', 'fnd.backup', '--data', 'drill', '--paused')).code).toBe(0)
  expect(await docker('ps', '-q')).toEqual(before)

  renameSync(dir, `${dir}.old`)
  expect((await run('restore', 'fnd.backup', '--data', dir)).code).toBe(0)
  expect(await docker('ps', '-aq')).toEqual([])
  expect(await historyIn(`${dir}.old`)).toBe(stoppedInOrder)
})

test('a node that joins again stops them, and its neighbour on the daemon does not', async () => {
  await using node = await crashedNode()
  const { fnd, dir } = node
  const peers = await reservePeerPort()
  await using member = await Fnd.start({ DOCKER_HOST: daemon.host, ...peers })
  renameSync(dir, `${dir}.old`)
  await fnd.start(binary, ['--join', peers.FND_PEER_LISTEN ?? ''])
  await until(async () => (await docker('ps', '-aq')).length === 0, 'the containers are gone')
  expect(await historyIn(`${dir}.old`)).toBe(stoppedInOrder)
  expect(fnd.logText()).toContain('stopping the container')
  expect(member.logText()).not.toContain('stopping the container')
})

test("the manual's commands stop them in order, also one that is frozen", async () => {
  await using node = await crashedNode()
  await docker('pause', ...(await docker('ps', '-qf', 'volume=/data')))
  const page = readFileSync(join(import.meta.dir, '../../../docs/topics/recovery.md'), 'utf8')
  const [, script = ''] = /## Containers after a crash.*?```sh\n(.*?)```/s.exec(page) ?? []
  expect((await node.fnd.runBeside(['sh', '-ec', script])).code).toBe(0)
  expect(await docker('ps', '-q')).toEqual([])
  expect(await historyIn(node.dir)).toBe(stoppedInOrder)
})
