import { expect, test } from 'bun:test'
import type { StartFailure } from '../../src/base/errors.ts'
import { serviceFailure } from '../../src/cli/deploy/commit/start-failure.ts'

function hintOf(cause: StartFailure['cause'], output: string): string | undefined {
  return serviceFailure('chat', { failure: { cause, reason: '', output }, omitted: [] }).hint
}

test('a service that never listens is told how to become a worker', () => {
  expect(hintOf('not-listening', 'polling for messages')).toContain('Procfile line "worker: ')
})

test.each([
  ["OSError: [Errno 30] Read-only file system: '/data/chat'", '/data'],
  ["EACCES: permission denied, open '/app/avatars/1.png'", '/app/avatars'],
  ['touch: /opt/state: Read-only file system', '<path>'],
])('after "%s", a service is told where it can write', (output, dir) => {
  expect(hintOf('exit', output)).toMatch(new RegExp(`can write only to .* --volume ${dir}$`))
})

test('a missing file of the project is not taken for a refused write', () => {
  expect(hintOf('exit', "ENOENT: no such file, open 'rooms.json'")).not.toContain('--volume')
})
