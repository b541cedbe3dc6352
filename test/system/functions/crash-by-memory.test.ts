import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { wasKilledForMemory } from '../../../src/health/kernel-log.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { MemoryLimit } from '../../memory-limit.ts'
import { until } from '../../until.ts'

test("a kill by the kernel's OOM killer is reported as such", async () => {
  await using limit = new MemoryLimit(400)
  await using fnd = new Fnd({ FND_SPARE_WORKERS: '0' })
  // Another program fills the same cgroup as soon as the file exists.
  using user = new Workspace(fnd)
  const script = `${user.dir}/with-neighbour`
  const neighbour = `until [ -e ${user.dir}/fill ]; do sleep 0.1; done; timeout 20 tail /dev/zero`
  writeFileSync(script, `#!/bin/sh\n(${neighbour}) >/dev/null 2>&1 &\nexec ${binary} "$@"\n`, {
    mode: 0o755,
  })
  await fnd.start(limit.wrap(script))
  writeFileSync(`/proc/${fnd.pid}/oom_score_adj`, '1000')
  user.write({ fill: '' })
  await fnd.exited
  await fnd.start()
  const status = () => user.ok('status')
  await until(async () => (await status()).includes('the kernel killed it'), 'the cause is known')
  expect(await status()).toContain('[fnd-crashed]')
}, 180_000)

test('a kill right after the start is found, but not for a later use of the pid', async () => {
  await using limit = new MemoryLimit(16)
  const startedMs = Date.now()
  const child = Bun.spawn([limit.wrap('tail'), '/dev/zero'], { stdout: 'ignore' })
  await child.exited
  expect(child.signalCode).toBe('SIGKILL')
  expect(await wasKilledForMemory(child.pid, startedMs)).toBe(true)
  expect(await wasKilledForMemory(child.pid, Date.now() + 2000)).toBe(false)
}, 60_000)
