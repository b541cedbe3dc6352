/** The limits on the processes and open files of functions and services that run programs. */
import { describe, expect, test } from 'bun:test'
import { reachedLimitHintFor } from '../../../src/model/services/reached-limits.ts'
import { binary, type Deployed, Fnd } from '../../e2e/fnd.ts'
import { deployService, tryService } from '../../exec/service/setup.ts'
import { until } from '../../until.ts'

/**
 * Starts programs until one fails or there are enough, and returns their number. The collections
 * and the loop make Bun start its GC and JIT threads first, because it crashes if it needs one at
 * the limit.
 */
const spawnMany = `((wanted, isLoud) => {
  Bun.gc(true)
  Bun.gc(false)
  for (let i = 0; i < 1e7; i++) Math.sqrt(i)
  const children = []
  try {
    while (children.length < wanted)
      children.push(Bun.spawn(['sleep', '600'], { stdout: 'ignore' }))
  } catch (error) {
    if (isLoud) console.error(error)
  }
  for (const child of children) child.kill('SIGKILL')
  return Promise.all(children.map(child => child.exited)).then(all => all.length)
})`
const spawner = {
  source: `export const POST = async request =>
    Response.json(await ${spawnMany}(...await request.json()))`,
}

async function spawnIn({ url }: Deployed, wanted: number, isLoud = false): Promise<number> {
  const response = await fetch(url, { method: 'POST', body: JSON.stringify([wanted, isLoud]) })
  return (await response.json()) as number
}

async function logOf(fnd: Fnd, { id }: { id: string }): Promise<string> {
  return (await fnd.request('GET', `/fnd/v1/fns/${id}/logs`)).text()
}

function untilLogged(fnd: Fnd, fn: { id: string }, text: string) {
  return until(async () => (await logOf(fnd, fn)).includes(text), `the log says "${text}"`)
}

const limitedTo = (count: number) => ({ memory: 512, settings: { 'pids-limit': count } })

test('the default limits let one instance run scripts for 100 callers at once', async () => {
  await using fnd = await Fnd.start()
  // No script ends before all have started.
  const source = `import { execFile } from 'node:child_process'
    const script = 'echo started; cat | cat; echo done'
    const children = []
    export default () => new Promise((resolve, reject) => {
      const child = execFile('sh', ['-c', script], (error, out) =>
        error ? reject(error) : resolve(out))
      child.stdout.once('data', () => {
        if (children.push(child) === 100) for (const one of children) one.stdin.end()
      })
    })`
  const settings = { concurrency: 100, 'max-instances': 1 }
  const fn = await fnd.deploy('script', { source }, { settings })
  const call = async () => (await fetch(fn.url)).text()
  const responses = await Promise.all(Array.from({ length: 100 }, call))
  expect(new Set(responses)).toEqual(new Set(['started\ndone\n']))
  expect(await logOf(fnd, fn)).not.toContain('limit')
})

describe.each([
  ['from a spare', '2'],
  ['without a spare', '0'],
])('a function that starts %s', (_, spares) => {
  test.each([
    [40, 100, 10, 40],
    [1500, 1100, 1100, 1101],
  ])('gets a pids_limit of %d', async (limit, wanted, least, beyond) => {
    await using fnd = await Fnd.start({ FND_SPARE_WORKERS: spares, FND_MAX_OPEN_FILES: '4096' })
    const source = `${spawner.source}
      export const GET = () => Response.json(Date.now() - performance.now())`
    const fn = await fnd.deploy('spawner', { source }, { ...limitedTo(limit), memory: 255 })
    await until(async () => (await fnd.currentMetric('fnd_pool_spare_workers')) === Number(spares))
    const calledMs = Date.now()
    const startedMs = (await (await fetch(fn.url)).json()) as number
    expect(startedMs < calledMs).toBe(spares !== '0')
    expect(await spawnIn(fn, wanted)).toBeWithin(least, beyond)
  })
})

test('the log names the limit once, also if the function hides the error', async () => {
  await using fnd = await Fnd.start()
  const fn = await fnd.deploy('spawner', spawner, limitedTo(40))
  expect(await spawnIn(fn, 5)).toBe(5)
  const { instances } = await fnd.describe(fn.id)
  expect(await logOf(fnd, fn)).not.toContain('limit')
  await spawnIn(fn, 100)
  const note =
    'fnd: the instance has reached its limit of 40 processes and threads; raise pids_limit'
  await untilLogged(fnd, fn, note)
  await spawnIn(fn, 100, true)
  await untilLogged(fnd, fn, 'EAGAIN')
  expect((await logOf(fnd, fn)).split(note)).toHaveLength(2)
  expect((await fnd.describe(fn.id)).instances.map(one => one.id)).toEqual(
    instances.map(one => one.id),
  )
})

test('the log names the limit on open files', async () => {
  await using fnd = await Fnd.start({ FND_MAX_OPEN_FILES: '40' })
  const fn = await fnd.deploy('spawner', spawner)
  expect(await spawnIn(fn, 100, true)).toBeLessThan(40)
  await untilLogged(fnd, fn, 'fnd: the instance seems to have reached its limit of 40 open files')
})

test("functions and services get no more than the operator's maximum", async () => {
  await using fnd = await Fnd.start({ FND_MAX_PIDS: '30', FND_MAX_SERVICE_PIDS: '400' })
  const fn = await fnd.deploy('spawner', spawner, limitedTo(500))
  expect(await spawnIn(fn, 500)).toBeWithin(5, 30)
  await untilLogged(fnd, fn, 'fnd: pids_limit is lowered to 30, the most that FND_MAX_PIDS allows')

  const usual = await deployService(fnd, {}, { memory: 512 })
  expect(await usual.run(`${spawnMany}(500)`)).toBeWithin(250, 300)
  const raised = await deployService(fnd, {}, limitedTo(500))
  expect(await raised.run(`${spawnMany}(500)`)).toBeWithin(350, 400)
  await untilLogged(fnd, raised.fn, 'lowered to 400, the most that FND_MAX_SERVICE_PIDS allows')
  await untilLogged(fnd, raised.fn, 'has reached its limit of 400 processes and threads')
})

test('the failed start of a service gets the limit as its hint', async () => {
  await using fnd = await Fnd.start()
  const web = "dash -c 'while :; do sleep 600 & done' 2>&-"
  const { failure } = await tryService(fnd, { web }, limitedTo(20))
  expect(reachedLimitHintFor((failure as { output: string }).output)).toStartWith(
    'the instance has reached its limit of 20 processes and threads; raise pids_limit',
  )
})

test('without cgroups, pids_limit applies, and an error shows that it was hit', async () => {
  await using fnd = new Fnd()
  const hideCgroups = 'umount -Rl /sys/fs/cgroup; exec "$0"'
  await fnd.start('unshare', ['--mount', 'sh', '-ec', hideCgroups, binary])
  const fn = await fnd.deploy('spawner', spawner, { ...limitedTo(40), memory: 255 })
  await until(async () => (await fnd.currentMetric('fnd_pool_spare_workers')) === 2)
  expect(await spawnIn(fn, 100, true)).toBeWithin(10, 40)
  await untilLogged(fnd, fn, 'seems to have reached its limit of 40 processes and threads')
})
