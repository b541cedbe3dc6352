/** Apps share the CPU equally, and `--cpus` limits an instance. */
import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ownGroup, readOrEmpty } from '../../../src/linux/own-cgroups.ts'
import { binary, cgroupsOf, type Deployed, Fnd, programOf } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

/** Forks while it loads, when a spare has not yet been moved to its app. */
const spinners = (count: number) => `
  for (let i = 0; i < ${count}; i++) Bun.spawn(['sh', '-c', 'while :; do :; done'])`
const moduleOf = (count: number) => ({ source: `${spinners(count)}\nexport default () => 'ok'` })
const server = `Bun.serve({ unix: process.env.FN_LISTENER.slice(5), fetch: () => new Response() })`

function cpuGroupOf(pid: number): string {
  const read = (path: string) => readOrEmpty(path.replace('self/cgroup', `${pid}/cgroup`))
  return ownGroup('cpu', read)?.dir ?? ''
}

/** Calls the function, and returns its instance's cgroup once that is below its app's. */
async function start(fnd: Fnd, fn: Deployed): Promise<string> {
  expect((await fetch(fn.url)).status).toBe(200)
  const pid = (await fnd.describe(fn.id)).instances[0]?.pid ?? 0
  await until(() => cpuGroupOf(pid).includes(fn.appId), "the instance is in its app's group")
  return cpuGroupOf(pid)
}

const pidsIn = (dir: string) => readOrEmpty(join(dir, 'cgroup.procs')).split('\n')

function cpuMsOf(...dirs: string[]): number {
  const nsOf = (pid: string) => Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, 'utf8'), 10)
  return dirs.flatMap(pidsIn).reduce((sum, pid) => sum + nsOf(pid) / 1e6, 0)
}

test('an app gains no CPU time by more processes or instances', async () => {
  await using fnd = new Fnd()
  const [core = ''] = /(?<=Cpus_allowed_list:\s+)\d+/.exec(readOrEmpty('/proc/self/status')) ?? []
  await fnd.start('taskset', ['--cpu-list', core, binary])
  await until(async () => (await fnd.metric('fnd_pool_spare_workers')) > 0, 'there is a spare')
  const app = { app: 'many' }
  const fns = [
    await fnd.deploy('spare', moduleOf(6), app),
    await fnd.deploy('fresh', moduleOf(2), { ...app, settings: { network: 'none' } }),
    await fnd.deploy('program', programOf(`${spinners(2)}\n${server}`), app),
  ]
  const many: string[] = []
  for (const fn of fns) many.push(await start(fnd, fn))
  const one = await start(fnd, await fnd.deploy('one', moduleOf(1), { app: 'one' }))
  expect(new Set(many.map(dirname)).size).toBe(1)
  await until(() => many.flatMap(pidsIn).length >= 13, 'no process stays behind')

  const [manyMs, oneMs] = [cpuMsOf(...many), cpuMsOf(one)]
  await until(() => cpuMsOf(...many) - manyMs > 400)
  expect((cpuMsOf(one) - oneMs) / (cpuMsOf(...many) - manyMs)).toBeWithin(0.7, 1.4)

  expect(await fnd.stop()).toBe(0)
  expect(cgroupsOf(fnd.dataDir)).toEqual([])
})

test('an instance is throttled at its CPU limit, however it was started', async () => {
  await using fnd = await Fnd.start()
  await until(async () => (await fnd.metric('fnd_pool_spare_workers')) > 0, 'there is a spare')
  const settings = { cpus: 200 }
  const fns = [
    await fnd.deploy('spare', moduleOf(1), { settings }),
    await fnd.deploy('fresh', moduleOf(1), { settings: { ...settings, network: 'none' } }),
    await fnd.deploy('program', programOf(`${spinners(1)}\n${server}`), { settings }),
  ]
  for (const fn of fns) {
    const dir = await start(fnd, fn)
    const read = (file: string) => readOrEmpty(join(dir, file))
    await until(() => /^nr_throttled [1-9]/m.test(read('cpu.stat')), 'it is throttled')
    expect(read('cpu.cfs_quota_us') || read('cpu.max')).toMatch(/^20000\b/)
  }
})
