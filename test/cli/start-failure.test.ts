import { expect, test } from 'bun:test'
import type { StartFailure } from '../../src/base/errors.ts'
import { serviceFailure } from '../../src/cli/deploy/commit/start-failure.ts'
import { containerRuntime } from '../../src/model/images/service.ts'

function hintOf(
  cause: StartFailure['cause'],
  output: string,
  volumes: string[] = [],
): string | undefined {
  const context = { omitted: ['.env'], volumes, secretAdvice: 'fnd secrets set a/chat NAME' }
  return serviceFailure('chat', { ...context, failure: { cause, reason: '', output } }).hint
}

test('a service that never listens is told how to become a worker', () => {
  expect(hintOf('not-listening', 'polling for messages')).toContain('Procfile line "worker: ')
})

test('a service whose fixed port is refused is told to use $PORT', () => {
  expect(hintOf('exit', 'Error: bind EADDRINUSE null:4000')).toContain('listen on $PORT')
})

test.each([
  ["OSError: [Errno 30] Read-only file system: '/data/chat'", '/data'],
  ["EACCES: permission denied, open '/app/avatars/1.png'", '/app/avatars'],
  ['touch: /opt/state: Read-only file system', '<path>'],
])('after "%s", a service is told where it can write', (output, dir) => {
  expect(hintOf('exit', output)).toMatch(new RegExp(`can write only to .* --volume ${dir}$`))
})

test.each([
  ['exit', 'exit code 1', 'exec /server: exec format error', "server's processor"],
  ['exit', 'exit code 2', '/server: line 1: \x7fELF\x02\x01@8: not found', "server's processor"],
  ['not-listening', 'fnd cannot reach the container at 172.17.0.3', '', "Docker's bridge"],
] as const)('the hint fits a container: %s, %s', (cause, reason, output, hint) => {
  const failure = { cause, reason, output, runtime: containerRuntime }
  const context = { omitted: [], volumes: [], secretAdvice: '' }
  expect(serviceFailure('web', { ...context, failure }).hint).toContain(hint)
})

test('a missing file of the project is not taken for a refused write', () => {
  expect(hintOf('exit', "ENOENT: no such file, open 'rooms.json'")).not.toContain('--volume')
})

test('the advice to add a volume does not unmount the others', () => {
  expect(hintOf('exit', "EACCES: permission denied, open '/app/a/b.png'", ['my data'])).toEndWith(
    "add a directory with --volume 'my data' --volume /app/a",
  )
})

test.each([
  [
    'KEY is not set',
    'if it lacks a secret: fnd secrets set a/chat NAME; set other variables with --config',
  ],
  [
    "ENOENT: no such file, open '.env'",
    '.env was left out; store its variables with: fnd secrets set a/chat --env-file .env; ' +
      'if it has no secrets, add it with --include .env',
  ],
])('after "%s", passwords are not sent to readable config', (output, hint) => {
  expect(hintOf('exit', output)).toBe(hint)
})
