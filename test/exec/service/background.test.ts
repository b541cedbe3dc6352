import { expect, test } from 'bun:test'
import { scheduledCommandOf } from '../../../src/exec/docker/service/plan.ts'
import { backgroundWaits } from '../../../src/exec/service/background.ts'

test('without a pid namespace, the shell waits for a daemon, and keeps the exit code', async () => {
  const script = `
    Bun.spawn(['sh', '-c', 'sleep 1; echo sent'], { detached: true, stdout: 'inherit' })
    process.exit(3)`
  const waiting = ['sh', '-c', backgroundWaits.host, 'sh', process.execPath, '-e', script]
  const child = Bun.spawn(['sh', '-c', '"$@"; echo $?', 'sh', ...waiting], { stderr: 'ignore' })
  expect(await child.stdout.text()).toBe('sent\n3\n')
})

test('a scheduled command gets no shell that is missing, or that may drop a variable', () => {
  const direct = { Entrypoint: ['job', 'a b'] }
  expect(scheduledCommandOf('job "a b"', false, [])).toEqual(direct)
  expect(scheduledCommandOf('job "a b"', true, ['node.name=a'])).toEqual(direct)
})
