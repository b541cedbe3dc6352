import { expect, test } from 'bun:test'
import { planImage, removedCommands } from '../../../src/cli/deploy/build/image-mode.ts'
import {
  commandOf,
  exactCommandOf,
  needsInit,
  portOf,
  userIdsOf,
} from '../../../src/exec/docker/service/plan.ts'

const wrapped = { entrypoint: ['/entry.sh'], cmd: ['postgres'] }
const single = { entrypoint: ['/server'], cmd: [] }

test('a command goes to the entry point, and gets a shell only if it needs one', () => {
  expect(commandOf('', wrapped)).toEqual({})
  expect(commandOf('postgres -c a=b', wrapped)).toEqual({ Cmd: ['postgres', '-c', 'a=b'] })
  expect(commandOf('A=1 run $B', wrapped)).toEqual({
    Cmd: ['/bin/sh', '-c', 'exec env A=1 run $B'],
  })
  expect(commandOf('exec run', wrapped)).toEqual({ Cmd: ['/bin/sh', '-c', 'exec run'] })
  expect(commandOf('/worker', single)).toEqual({ Entrypoint: ['/worker'] })
  expect(commandOf('--quiet', single)).toEqual({ Cmd: ['--quiet'] })
})

test.each([
  [`postgres -c listen_addresses='*'`, ['postgres', '-c', 'listen_addresses=*']],
  [`--save "" --listen=* 'a $b'"'c"`, ['--save', '', '--listen=*', "a $b'c"]],
  ['cat *.txt', ['/bin/sh', '-c', 'exec cat *.txt']],
  ['echo "$HOME"', ['/bin/sh', '-c', 'exec echo "$HOME"']],
  [`echo 'open`, ['/bin/sh', '-c', `exec echo 'open`]],
])('quotes alone need no shell: %s', (line, Cmd) => {
  expect(commandOf(line, wrapped)).toEqual({ Cmd })
})

test("args and entrypoint_args replace the image's words as in Docker", () => {
  const wordsOf = (settings: object, line = '', image = wrapped) =>
    exactCommandOf(line, image, 'SIGTERM', settings)?.Entrypoint
  expect(wordsOf({ args: ['', '$A'] })).toEqual(['/entry.sh', '', '$A'])
  expect(wordsOf({ args: ['serve'] }, '', single)).toEqual(['/server', 'serve'])
  expect(wordsOf({ args: [] })).toEqual(['/entry.sh'])
  expect(wordsOf({ entrypointArgs: ['/other'] })).toEqual(['/other'])
  expect(wordsOf({ entrypointArgs: [''], args: ['ls'] })).toEqual(['ls'])
  expect(wordsOf({ entrypointArgs: ['/other'], args: ['a'] }, 'job')).toEqual(['/other', 'job'])
  expect(wordsOf({ args: ['a'] }, 'job')).toBeUndefined()
})

test('--entrypoint runs every command, or none', () => {
  const run = (line: string, image: typeof wrapped, entrypoint: string) =>
    commandOf(line, image, 'SIGTERM', entrypoint)
  expect(run('job', single, '/server -v')).toEqual({ Entrypoint: ['/server', '-v'], Cmd: ['job'] })
  expect(run('', wrapped, '/other')).toEqual({ Entrypoint: ['/other'], Cmd: ['postgres'] })
  expect(run('', wrapped, 'none')).toEqual({ Entrypoint: ['postgres'] })
  expect(run('job', wrapped, 'none')).toEqual({ Entrypoint: ['job'] })
})

test('a list of commands passes on the stop signal, waits, and keeps its exit code', async () => {
  const start = (line: string) =>
    Bun.spawn([...(commandOf(line, wrapped).Cmd ?? [])], { detached: true })
  const job = `sh -c 'trap "sleep 0.1; echo finished; exit" TERM; echo ready; while :; do sleep 0.1; done'`
  const child = start(`true && ${job}; echo next`)
  let output = ''
  for await (const chunk of child.stdout) {
    output += Buffer.from(chunk)
    if (output === 'ready\n') child.kill('SIGTERM')
  }
  expect(output).toBe('ready\nfinished\n')
  expect(await start('true && exit 7 # comment').exited).toBe(7)
}, 60_000)

test("an image's own init is process 1", () => {
  const supervised = { entrypoint: ['/init'], cmd: [] }
  expect(needsInit({}, supervised)).toBe(false)
  expect(needsInit({ Entrypoint: ['ls'] }, supervised)).toBe(true)
})

test('$PORT comes from the settings before the image', () => {
  const image = { env: ['PORT=4000'], ports: [22, 3000] }
  expect(portOf({ service: { port: 81 }, env: { PORT: '82' } }, image)).toBe(81)
  expect(portOf({ env: { PORT: '82' } }, image)).toBe(82)
  expect(portOf({ env: { PORT: 'none' } }, image)).toBe(4000)
  expect(portOf({ env: {} }, { ...image, env: [] })).toBe(3000)
  expect(portOf({ env: {} }, { env: [], ports: [] })).toBe(8080)
})

test("USER is resolved in the image's tables", () => {
  const idsOf = (user: string) =>
    userIdsOf(user, 'app:x:5:6::/:\nwrap:x:4294967296:0::/:', 'web:x:7:')
  expect(idsOf('app')).toEqual({ uid: 5, gid: 6 })
  expect(idsOf('9:web')).toEqual({ uid: 9, gid: 7 })
  expect(idsOf(':web')).toEqual({ uid: 0, gid: 7 })
  expect(idsOf('wrap')).toBeUndefined()
})

test('only an image that nothing is known about is left to the trial start', () => {
  const service = { 'fnd.io/commands': { web: '' } }
  expect(planImage({}, {}).mode).toBe('detect')
  expect(planImage({}, {}, service).mode).toBe('service')
  expect(planImage({}, {}, { 'fnd.io/format': 'json' }).mode).toBe('function')
  expect(planImage({ mode: 'function' }, {}, service).annotations).toEqual({
    'fnd.io/commands': '',
  })
  const { annotations } = planImage({ commands: { web: 'none', worker: '' } }, {})
  expect(annotations).toEqual({ 'fnd.io/commands': { worker: '' } })
})

test('a deploy knows the commands that it removes', () => {
  const stored = { 'fnd.io/commands': { web: '', worker: 'work', release: 'migrate' } }
  const plan = planImage({ commands: { release: 'other' } }, {}, stored)
  expect(removedCommands(plan, stored)).toEqual(['worker'])
})
