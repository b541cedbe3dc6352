/** Commands that take no app or function, against a real server. */
import { beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { runCli } from './run-cli.ts'

setDefaultTimeout(60_000)

const server = sharedFnd()
const run = (line: string, stdin = '') => runCli(line.split(' '), { server, stdin })
const json = async (line: string) => JSON.parse((await run(`${line} --json`)).stdout)

beforeAll(async () => {
  for (const app of ['blog', 'shop'])
    await server.deploy('web', { source: 'export default () => 1' }, { app })
})

test('config set reads a file, whose values the arguments override', async () => {
  await run('config set shop B=3 --env-file -', '\ufeffA=1\rB=2\r')
  expect(await json('config')).toEqual([
    { owner: 'shop', key: 'A', value: '1' },
    { owner: 'shop', key: 'B', value: '3' },
  ])
  expect((await run('config set shop')).exitCode).toBe(2)
})

test('a bare plural lists what all apps have', async () => {
  await run('secrets set shop/web KEY=1')
  expect(await json('secrets')).toMatchObject([{ owner: 'shop/web', name: 'KEY' }])
  expect(await json('versions')).toMatchObject([{ owner: 'blog/web' }, { owner: 'shop/web' }])
  expect((await run('triggers')).stdout).toMatch(/blog\/web\/web .*\nshop\/web\/web /)
})

test.each([
  ['apps', 'blog'],
  ['fns', 'web'],
  ['tokens', 'auditor'],
])('fnd %s needs no subcommand to list', async (plural, name) => {
  if (plural === 'tokens') await run(`tokens create ${name} --role read`)
  expect(await run(plural)).toMatchObject({ exitCode: 0, stdout: expect.stringContaining(name) })
})

test('a mistyped subcommand is not taken for the list', async () => {
  const { exitCode, stderr } = await run('tokens creat ci --role read')
  expect([exitCode, stderr]).toEqual([2, expect.stringContaining('mean fnd tokens create?')])
})

test('whoami describes the token', async () => {
  const { token } = await json('tokens create ci --role invoke --app shop')
  expect(await json(`whoami --token ${token}`)).toMatchObject({
    name: 'ci',
    role: 'invoke',
    app: 'shop',
    url: server.url,
  })
})

test('join tokens are created under both names', async () => {
  await run('token')
  await run('join-tokens create')
  expect(await json('join-tokens')).toHaveLength(2)
})
