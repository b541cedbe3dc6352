/** Docker sets `OOMKilled` when the kernel kills any process of a container, and keeps it set. */
import { expect, test } from 'bun:test'
import { until } from '../../until.ts'
import { dbLabel, FakeDaemon } from './fake-daemon.ts'

test.each([
  [0, 'after its stop signal', false],
  [143, 'after its stop signal', false],
  [137, 'after its stop signal', true],
  [1, 'by itself', true],
])('a container that exits with %d %s is out of memory: %p', async (ExitCode, when, expected) => {
  await using daemon = new FakeDaemon()
  const fake = daemon.add()
  const { container } =
    (await daemon.launcher.survivors.take(dbLabel, false)) ?? expect.unreachable()
  if (when === 'after its stop signal') {
    void container.stop(600_000)
    await until(() => fake.state === 'signalled', 'it gets its stop signal')
  }
  fake.result = { ExitCode, OOMKilled: true }
  fake.exit()
  expect((await container.removed).outOfMemory).toBe(expected)
})
