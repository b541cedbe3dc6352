/** Containers reach Redis on their own loopback interface. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { makeImages } from '../docker/images.ts'
import { sharedDaemon } from '../docker/shared.ts'

setDefaultTimeout(120_000)

const daemon = await sharedDaemon(docker => makeImages(docker, ['busybox']))

const func = `name: ada/count\nversion: 0.0.1\nruntime: sh\nrun_image: busybox:1
entrypoint: /bin/sh func.sh`
const script = `case $REDIS_URL in *.invalid) echo $REDIS_URL; exit; esac
rest=\${REDIS_URL#*default:}
printf 'AUTH %s\\r\\nINCR n\\r\\nQUIT\\r\\n' \${rest%@*} | nc 127.0.0.1 \${rest##*:}`

async function deployCounter(fnd: Fnd): Promise<Workspace> {
  const files = { 'count/func.yaml': func, 'count/func.sh': script }
  const work = new Workspace(fnd, { 'app.yaml': 'name: box\nredis: true', ...files })
  await work.ok('deploy', { env: { DOCKER_HOST: daemon.host } })
  return work
}

test('each container connects with its REDIS_URL, unless it has no network', async () => {
  await using fnd = await Fnd.start({ DOCKER_HOST: daemon.host })
  using work = await deployCounter(fnd)
  for (const count of [1, 2, 3]) {
    expect(await work.get('/r/box/count')).toBe(`+OK\r\n:${count}\r\n+OK\r\n`)
  }
  await work.ok('fns update box/count --network none')
  expect(await work.get('/r/box/count')).toBe('redis://no-redis-with-network-none.invalid\n')
  expect(await fnd.stop()).toBe(0)
})

test('fnd status says why containers cannot reach Redis', async () => {
  await using fnd = await Fnd.start({ DOCKER_HOST: daemon.host, FND_IOFS_DOCKER_PATH: '/tmp' })
  using work = await deployCounter(fnd)
  expect(await work.get('/r/box/count')).toBe('redis://no-redis-see-fnd-status.invalid\n')
  expect(await work.run('status')).toMatchObject({
    code: 6,
    stdout: expect.stringContaining('box/count cannot reach Redis: fnd itself runs in a container'),
  })
  expect(await fnd.stop()).toBe(0)
})
