import { expect, test } from 'bun:test'
import { crashOf } from '../../src/health/crash-cause.ts'

const started = 'started 100 42 boot-a\n'

test.each([
  ['', 'boot-b', undefined, 'lost power or restarted'],
  ['', 'boot-a', undefined, 'the cause is unknown'],
  ['systemd 200 watchdog KILL\n', 'boot-b', 200_000, 'watchdog'],
  ['systemd 200 timeout KILL\n', 'boot-a', 200_000, 'did not stop in time'],
  ['systemd 200 oom-kill KILL\n', 'boot-a', 200_000, 'ran out of memory'],
  ['systemd 200 core-dump SEGV\n', 'boot-a', 200_000, 'got SIGSEGV'],
  ['systemd 200 signal KILL\nsystemd 300 exit-code 2\n', 'boot-a', 200_000, 'got SIGKILL'],
  ['fatal 150 no disk\nexit 150 1\nsystemd 200 exit-code 1\n', 'boot-a', 150_000, 'error: no disk'],
  ['exit 150 1\n', 'boot-b', 150_000, 'exited with code 1'],
])('the record %j, read in %s', (lines, bootId, atMs, cause) => {
  expect(crashOf(started + lines, bootId)).toMatchObject({
    atMs,
    cause: expect.stringContaining(cause),
  })
})

test("the kernel's log is searched only for a kill in this boot", () => {
  const killed = { pid: 42, startedMs: 100_000 }
  expect(crashOf(started, 'boot-a').killed).toEqual(killed)
  expect(crashOf(`${started}systemd 200 signal KILL\n`, 'boot-a').killed).toEqual(killed)
  expect(crashOf(`${started}systemd 200 signal KILL\n`, 'boot-b').killed).toBeUndefined()
  expect(crashOf(`${started}systemd 200 signal SEGV\n`, 'boot-a').killed).toBeUndefined()
})

test('an empty or damaged record still shows a crash', () => {
  for (const record of ['', '\0\0\0', 'started x\nsystemd 1e99 constructor'])
    expect(crashOf(record, 'boot-a')).toEqual({ atMs: undefined, cause: expect.any(String) })
})
