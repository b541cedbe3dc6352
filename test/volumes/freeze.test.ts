import { expect, test } from 'bun:test'
import { freezeProcesses, processFinder } from '../../src/exec/process/freeze.ts'
import { isStopped, killAll } from '../../src/exec/process/proc.ts'
import { until } from '../until.ts'

test('a freeze includes orphans and children that started after the scan', async () => {
  const env = { PATH: process.env.PATH, MARK: crypto.randomUUID() }
  const script = `read _
    (sleep 60 >&- & echo $!)
    MARK= sleep 60 >&- & echo $!
    exec sleep 60 >&-`
  await using shell = Bun.spawn(['sh', '-c', script], { env, stdin: 'pipe' })
  const find = await processFinder([shell.pid], `MARK=${env.MARK}`)
  await using other = Bun.spawn(['sleep', '60'])
  await shell.stdin.end()
  const pids = [shell.pid, ...(await shell.stdout.text()).trim().split('\n').map(Number)]
  using _ = { [Symbol.dispose]: () => killAll(pids) }
  for (const pid of pids)
    await until(async () => /\(sleep\) S/.test(await Bun.file(`/proc/${pid}/stat`).text()))
  const thaw = await freezeProcesses(find)
  expect([...pids, other.pid].map(isStopped)).toEqual([true, true, true, false])
  await thaw[Symbol.asyncDispose]()
  expect(pids.map(isStopped)).toEqual([false, false, false])
})
