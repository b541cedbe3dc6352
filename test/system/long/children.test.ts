/** The exit codes of 20,000 programs, which eight callers run at once beside orphans that exit. */
import { expect, test } from 'bun:test'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { act, type Runs, spawner } from '../functions/children.ts'

test('no exit code of 20,000 programs is lost, and no zombie stays', async () => {
  await using fnd = await Fnd.start()
  const fields = { memory: 1024, timeout: 120, settings: { 'max-instances': 1 } }
  const { url } = await fnd.deploy('spawner', spawner, fields)
  const countProcesses = () => act<number>(url, 'countProcesses')
  const before = await countProcesses()
  const runs: Runs[] = []
  const caller = async (name: string) => {
    for (let call = 0; call < 25; call++) runs.push(await act<Runs>(url, name, 25, true))
  }
  await Promise.all([...Array(6).fill('run'), 'runInThread', 'runInThread'].map(caller))
  expect(runs.flatMap(one => one.wrong)).toEqual([])
  expect(runs.reduce((sum, one) => sum + one.programs, 0)).toBe(20_000)
  await until(async () => (await countProcesses()) === before, 'the orphans are gone')
}, 600_000)
