/** A function gets the exit codes of its children, and an init reaps the orphans that it leaves. */
import { expect, test } from 'bun:test'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { act, type Runs, spawner } from './children.ts'

/** The kernel keeps this setting for each pid namespace, so the machine's stays as it is. */
const noMemoryExec = 'echo 2 > /proc/sys/vm/memfd_noexec'
const noDataExec = 'mkdir -p "$1"; mount --bind -o noexec "$1" "$1"'

async function startOn(fnd: Fnd, setup: string): Promise<string> {
  const namespaces = ['--pid', '--mount-proc', '--kill-child']
  await fnd.start('unshare', [
    ...namespaces,
    ...['sh', '-ec', `${setup}; shift; exec "$@"`, 'sh', fnd.dataDir, binary],
  ])
  return (await fnd.deploy('spawner', spawner, { memory: 512 })).url
}

async function expectExitCodes(url: string, leavesOrphans: boolean): Promise<void> {
  for (const name of ['run', 'runInThread']) {
    expect(await act<Runs>(url, name, 200, leavesOrphans)).toEqual({ programs: 800, wrong: [] })
  }
}

test.each([
  ['from a spare', '2', 'true'],
  ['without a spare', '0', 'true'],
  ['on a host that forbids executables in memory', '0', noMemoryExec],
])('%s, exit codes arrive and orphans are reaped', async (_, spares, setup) => {
  await using fnd = new Fnd({ FND_SPARE_WORKERS: spares })
  const url = await startOn(fnd, setup)
  await until(async () => (await fnd.currentMetric('fnd_pool_spare_workers')) === Number(spares))
  const countProcesses = () => act<number>(url, 'countProcesses')
  const before = await countProcesses()
  const orphans = await act<number[]>(url, 'leaveOrphans')
  expect(await countProcesses()).toBe(before + 3)
  await act(url, 'kill', ...orphans)
  await expectExitCodes(url, true)
  await until(async () => (await countProcesses()) === before, 'the orphans are gone')
})

test('on a host that refuses every init, exit codes arrive', async () => {
  await using fnd = new Fnd()
  const url = await startOn(fnd, `${noMemoryExec}; ${noDataExec}`)
  expect(await act<number>(url, 'pid')).toBe(1)
  await expectExitCodes(url, false)
})
