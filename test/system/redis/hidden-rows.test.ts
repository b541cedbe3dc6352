/** Large Redis removals in a backup. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { join } from 'node:path'
import { RedisClient } from 'bun'
import { cli } from '../../cluster-e2e/local-cluster.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

setDefaultTimeout(600_000)

async function ok(node: Fnd, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await cli(node, ...args)
  expect(code, stderr).toBe(0)
  return stdout.trim()
}

async function connect(node: Fnd, app = 'e2e') {
  const client = new RedisClient(await ok(node, 'redis', 'url', app))
  const run = (line: string) => {
    const [name = '', ...args] = line.split(' ')
    return client.send(name, args)
  }
  const isSwept = async () => Number(/used_memory:(\d+)/.exec(await run('INFO'))?.[1]) < 10_000
  return { run, isSwept, [Symbol.dispose]: () => client.close() }
}
type Redis = Awaited<ReturnType<typeof connect>>

async function enable(node: Fnd): Promise<void> {
  await ok(node, 'apps', 'create', 'e2e')
  await ok(node, 'redis', 'enable', 'e2e')
}

/** Leaves m0, and m7 in the part of the range that is swept last. */
async function fillAndTrim({ run }: Redis, count: number): Promise<void> {
  for (let from = 0; from < count; from += 2000) {
    const pairs = Array.from({ length: 2000 }, (_, at) => `${from + at} m${from + at}`)
    await run(`ZADD z ${pairs.join(' ')}`)
  }
  expect(await run('ZREMRANGEBYSCORE z 1 +inf')).toBe(count - 1)
  expect(await run(`ZADD z ${count} m7`)).toBe(1)
}

async function expectTrimmed(node: Fnd, count: number, app?: string): Promise<void> {
  using redis = await connect(node, app)
  const read = () =>
    Promise.all(['ZRANGE z 0 -1', 'ZCARD z', `ZSCORE z m${count - 1}`].map(redis.run))
  expect(await read()).toEqual([['m0', 'm7'], 2, null])
  await until(redis.isSwept, 'the hidden rows are deleted', 180_000)
  expect(await read()).toEqual([['m0', 'm7'], 2, null])
}

test('members that were hidden during a backup stay removed', async () => {
  const count = 200_000
  await using server = await Fnd.start()
  await enable(server)
  using redis = await connect(server)
  await fillAndTrim(redis, count)
  const backup = join(server.dir, 'fnd.backup')
  await ok(server, 'backup', backup)
  await ok(server, 'restore', backup, '--app', 'e2e', '--as', 'copy')
  await expectTrimmed(server, count, 'copy')

  await using restored = new Fnd({})
  const restore = await restored.runBeside([binary, 'restore', backup, '--data', restored.dataDir])
  expect(restore.code, restore.stderr).toBe(0)
  await restored.start()
  using again = await connect(restored)
  expect(await again.isSwept(), 'the backup has hidden rows').toBe(false)
  await expectTrimmed(restored, count)
})
