/** What the commands do with Compose files before anything needs Docker. */
import { expect, test } from 'bun:test'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { currentPinOf } from '../../../src/cli/deploy/plan/current-pin.ts'
import { fnRequest } from '../../../src/cli/project/request.ts'
import type { WireFn } from '../../../src/wire/objects.ts'
import { serverOfFile } from '../../api/access/server.ts'
import { treeMaker } from '../../files.ts'
import { runInProcess } from '../in-process.ts'
import { withWeb } from './read.ts'

const files = {
  'compose.yaml': `name: shop
services:
  web: {image: site, ports: ['81:$WEB'], environment: [KEY]}
  tool: {image: box, profiles: [tools]}`,
  'bad.yml': 'services:\n  web: {privileged: true, pid: host}',
  'huge.yml': '#'.repeat(600_000),
  '.env': 'WEB=80\nKEY=hidden',
  'other.env': 'KEY\nN=9\nWEB=8$N',
}
const cwd = treeMaker()(files)
const server = await serverOfFile()

const run = (line: string) =>
  runInProcess(line.split(' '), { cwd, server: { url: server.url, token: server.root } })

test('a diff ends with what would be public, and shows no secret', async () => {
  const { stdout, stderr } = await run('diff compose.yaml')
  expect(stderr).toBe('tool: left out, because its profile tools is not active\n')
  expect(stdout).toContain('+ service shop/web')
  expect(stdout).toEndWith('public, if the port speaks HTTP:\n  web  port 80\n')
  expect(stdout).not.toContain('hidden')
})

test('--env-file and --profile mean what they mean to Compose', async () => {
  const { stdout, stderr } = await run('diff compose.yaml --env-file other.env --profile tools')
  expect(stderr).toBe('')
  expect(stdout).toMatch(/private: tool\n.*\n {2}web {2}port 89\n$/)
})

test.each([
  ['deploy compose.yaml bad.yml', /2 reasons:\n {2}bad.yml:2: services.web.pid .*\n.*privileged/],
  ['deploy huge.yml', /larger than 512 KiB/],
  ['deploy missing.yaml', /1 reason:\n {2}cannot read missing.yaml/],
  ['deploy compose.yaml --host a.example', /set x-fnd.host in the service/],
  ['deploy compose.yaml --memory 64', /set mem_limit/],
  ['deploy compose.yaml web', /too many arguments/],
  ['deploy compose.yaml bad.yml web', /too many arguments: web\n/],
  ['deploy . --profile tools', /only applies to a Compose file/],
  ['deploy', /^compose.yaml is read only if you name it: fnd deploy compose.yaml\n/],
])('%s is refused', async (line, reason) => {
  expect(await run(line)).toEqual({
    exitCode: 2,
    stdout: '',
    stderr: expect.stringMatching(reason),
  })
})

test.each([
  ['o/compose.yaml o/fnd.yaml', 0, 1],
  ['o/fnd.yaml o/compose.yaml', 0, 1],
  ['o/compose.yaml bad.yml', 2, 1],
  ['o/compose.yaml ./o/docker-compose.override.yml o/fnd.yaml', 0, 0],
])('diff %s exits with %d, and mentions the override file %d times', async (paths, code, count) => {
  mkdirSync(join(cwd, 'o'), { recursive: true })
  for (const name of ['compose.yaml', 'fnd.yaml', 'docker-compose.override.yml'])
    writeFileSync(join(cwd, 'o', name), 'services: {web: {image: site}}')
  const { exitCode, stderr } = await run(`diff ${paths}`)
  expect([exitCode, stderr.match(/override.yml is not read/g)?.length ?? 0]).toEqual([code, count])
})

test('a service of the file can get a secret before its first deploy', async () => {
  expect((await run('secrets set shop/wbe A=b')).stderr).toContain('did you mean web?')
  expect((await run('secrets set shop/web A=b')).stderr).toContain('with its first deploy')
})

test('a service keeps its pinned image, unless its pull policy says otherwise', () => {
  const fn = withWeb('').fn()
  const annotations = { ...fnRequest(fn, {}, {}).annotations, 'fnd.io/digest': 'sha256:1' }
  const stored: Partial<WireFn> = { name: 'web', image: 'site', annotations }
  expect(currentPinOf(stored as WireFn, 'site', !fn.followsTag)?.keptFor).toBe('web')
  expect(withWeb('pull_policy: always').fn().followsTag).toBe(true)
})
