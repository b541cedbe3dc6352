import { afterAll, afterEach, beforeEach, describe, expect, test } from 'bun:test'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { treeMaker } from '../files.ts'
import {
  doctorChecks,
  type FixtureServer,
  startFixtureServer,
  startUnreachableServer,
} from './fixture-server.ts'
import { runInProcess } from './in-process.ts'

const unreachable = startUnreachableServer()
let server: FixtureServer
const tree = treeMaker()
let dir: string
const run = (args: string[]) => runInProcess(args, { server, cwd: dir })

beforeEach(() => {
  server = startFixtureServer()
  dir = tree()
  const app = { id: 'app1', name: 'shop', config: { REGION: 'eu' } }
  server.rows.apps.push(app, { id: 'app2', name: 'blog' })
  for (const name of ['pay', 'refund', 'cart', 'ship']) {
    const limits = { image: 'x/y:1', memory: 128, timeout: 30, idle_timeout: 30 }
    server.rows.fns.push({ id: `fn-${name}`, name, app_id: 'app1', ...limits })
  }
  const trigger = { app_id: 'app1', fn_id: 'fn-pay', type: 'http', source: '/pay' }
  server.rows.triggers.push({ id: 'trigger1', name: 'pay', ...trigger })
})

afterAll(() => unreachable[Symbol.dispose]())
afterEach(() => {
  server[Symbol.dispose]()
})

describe('lists', () => {
  test('a list shows all pages in aligned columns', async () => {
    const { stdout, exitCode } = await run(['fns', 'list', 'shop'])
    expect(exitCode).toBe(0)
    expect(stdout).toBe(
      [
        'NAME         MEMORY   TIMEOUT  IMAGE  UPDATED',
        'shop/cart    128 MiB  30 s     x/y:1',
        'shop/pay     128 MiB  30 s     x/y:1',
        'shop/refund  128 MiB  30 s     x/y:1',
        'shop/ship    128 MiB  30 s     x/y:1',
        '',
      ].join('\n'),
    )
  })

  test('--json prints one document, wherever the flag is placed', async () => {
    for (const args of [
      ['--json', 'apps', 'list'],
      ['apps', 'list', '--json'],
    ]) {
      const { stdout } = await run(args)
      expect(JSON.parse(stdout).map((app: { name: string }) => app.name)).toEqual(['blog', 'shop'])
    }
  })

  test('triggers are named by app, function and trigger', async () => {
    const { stdout } = await run(['triggers', 'list', 'shop'])
    expect(stdout).toContain(`shop/pay/pay  /pay  ${server.url}/t/shop/pay`)
    expect((await run(['triggers', 'show', 'shop/pay/pay'])).stdout).toContain('trigger1')
  })
})

describe('changes', () => {
  test('an app is created, changed and deleted', async () => {
    await run(['apps', 'create', 'tmp', '--config', 'A=1', '--config', 'B=2=3'])
    const row = () => server.rows.apps.find(app => app.name === 'tmp')
    expect(row()?.config).toEqual({ A: '1', B: '2=3' })
    await run(['apps', 'update', 'tmp', '--config', 'A=', '--annotation', 'team={"id":7}'])
    expect(row()?.config).toEqual({ B: '2=3' })
    expect(row()?.annotations).toEqual({ team: { id: 7 } })
    expect((await run(['apps', 'rm', 'tmp'])).stdout).toBe('deleted app tmp\n')
    expect(row()).toBeUndefined()
  })

  test('an app with functions is not deleted by accident', async () => {
    const { stderr, exitCode } = await run(['apps', 'rm', 'shop'])
    expect(exitCode).toBe(1)
    expect(stderr).toContain('--recursive')
  })

  test('limits of a function are set through fields and annotations', async () => {
    await run(['fns', 'update', 'shop/cart', '--memory', '256', '--concurrency', '4'])
    const row = server.rows.fns.find(fn => fn.name === 'cart')
    expect(row).toMatchObject({ memory: 256, annotations: { 'fnd.io/concurrency': 4 } })
  })

  test('config of an app and of a function', async () => {
    await run(['config', 'set', 'shop/pay', 'KEY=a=b', 'DEBUG=1'])
    expect((await run(['config', 'get', 'shop/pay', 'KEY'])).stdout).toBe('a=b\n')
    await run(['config', 'unset', 'shop/pay', 'DEBUG'])
    const { stdout } = await run(['config', 'list', 'shop/pay', '--json'])
    expect(JSON.parse(stdout)).toEqual({ KEY: 'a=b' })
    expect((await run(['config', 'list', 'shop'])).stdout).toBe('KEY     VALUE\nREGION  eu\n')
    const missing = await run(['config', 'get', 'shop', 'REGOIN'])
    expect(missing).toMatchObject({ exitCode: 5, stdout: '' })
    expect(missing.stderr).toContain('did you mean REGION?')
  })
})

describe('call', () => {
  test('--json gives status, headers, call id and body', async () => {
    const args = ['call', 'shop/pay', '-d', '{}', '-H', 'x-own: yes', '--json']
    const { stdout } = await run([...args, '--content-type', 'application/json'])
    expect(JSON.parse(stdout)).toMatchObject({
      status: 200,
      headers: { 'content-type': 'application/json', 'x-own': 'yes' },
      call_id: '01KAB3D5Y00000000000000012',
      body: '{}',
    })
  })

  test('a failed call prints the error, the call id and how to see its output', async () => {
    const { stdout, stderr, exitCode } = await run(['call', 'shop/pay', '-d', 'fail'])
    expect({ stdout, exitCode }).toEqual({ stdout: '', exitCode: 1 })
    expect(stderr).toBe(
      'error: 502 function failed (call 01KAB3D5Y00000000000000012)\n' +
        'hint: see its output with: fnd logs 01KAB3D5Y00000000000000012\n',
    )
    const asJson = await run(['call', 'shop/pay', '-d', 'fail', '--json'])
    expect(JSON.parse(asJson.stdout)).toMatchObject({ status: 502 })
    expect(JSON.parse(asJson.stderr).error.message).toContain('502 function failed (call 01K')
  })
})

describe('logs', () => {
  test("prints a call's output, with control characters replaced", async () => {
    const { stdout } = await run(['logs', '01KAB3D5Y00000000000000012'])
    expect(stdout).toBe(
      '2026-11-20T10:14:50.102Z 01KAB3D5Y00000000000000012 stdout first\n' +
        '2026-11-20T10:14:50.102Z 01KAB3D5Y00000000000000012 stdout second red\n',
    )
  })
})

describe('doctor and version', () => {
  test("doctor prints the server's checks", async () => {
    const { stdout, exitCode } = await run(['doctor'])
    expect(exitCode).toBe(0)
    expect(stdout).toContain('ok    storage: syncs in 2 ms')
    expect(stdout).toContain('warn  isolation: no cgroups\n        → run as root')
    const json = JSON.parse((await run(['doctor', '--json'])).stdout)
    expect(json).toEqual({ server: server.url, checks: doctorChecks })
  })

  test('version prints the client and server versions', async () => {
    expect((await run(['version'])).stdout).toContain(`server 9.9.9 at ${server.url}`)
    const alone = await runInProcess(['version', '--url', unreachable.url])
    expect(alone).toMatchObject({ exitCode: 0 })
    expect(alone.stdout).toContain('no server at')
  })
})

describe('exit codes', () => {
  const cases: [string[], number, string][] = [
    [['apps', 'show', 'shpo'], 5, 'did you mean shop?'],
    [['fns', 'show', 'shop/pya'], 5, 'did you mean pay?'],
    [['fns', 'show', 'shop'], 2, 'write app/name'],
    [['triggers', 'show', 'shop/pay/none'], 5, 'there are: pay'],
    [['apps', 'list', '--token', 'wrong'], 4, 'admin.token'],
    [['apps', 'list', '--url', unreachable.url], 3, 'start one with: fnd'],
    [['apps', 'list', '--url', 'ftp://x'], 2, 'is not a URL'],
    [['apps', 'lst'], 2, 'did you mean fnd apps list?'],
    [['fns', 'lst'], 2, 'did you mean fnd fns list?'],
    [['calls', 'lst'], 2, 'did you mean fnd calls list?'],
    [['calls', 'shop/pya'], 5, 'did you mean pay?'],
    [['fns', 'list', 'lst'], 5, 'error: there is no app named lst'],
    [['config', 'set', 'shop', '/dev/null'], 2, '--env-file /dev/null'],
    [['config', 'set', 'shop', '--env-file', '.'], 2, '. is a directory, not a file'],
    [['deplyo', 'x.ts'], 2, 'did you mean deploy?'],
    [['fns', 'update', 'shop/pay', '--memory', 'much'], 2, 'whole number'],
    [['call', 'shop/pay', '-d', '@missing'], 2, 'there is no file missing'],
    [['logs', 'shpo'], 5, 'did you mean shop?'],
    [['logs', '--since', 'monday'], 2, 'Expected a duration or time'],
  ]
  for (const [args, code, text] of cases) {
    test(`fnd ${args.join(' ')}: ${code}`, async () => {
      const { exitCode, stderr } = await run(args)
      expect(stderr).toContain(text)
      expect(exitCode).toBe(code)
    })
  }

  test('--json gives errors as JSON on standard error', async () => {
    const { stderr, stdout } = await run(['apps', 'show', 'shpo', '--json'])
    expect(stdout).toBe('')
    expect(JSON.parse(stderr)).toEqual({
      error: {
        message: 'there is no app named shpo',
        reason: 'not-found',
        code: 'app-not-found',
        hint: 'did you mean shop?',
      },
    })
    const wrong = await run(['call', 'shop/pay', '-H', 'x', '--json'])
    expect(wrong).toMatchObject({ exitCode: 2, stdout: '' })
    expect(JSON.parse(wrong.stderr).error).toMatchObject({ reason: 'usage' })
  })
})

describe('token', () => {
  const env = { FND_URL: '' }

  test('FN_TOKEN and FN_API_URL of the Fn client work', async () => {
    const fn = { FN_API_URL: `${server.url}/v1`, FN_TOKEN: server.token }
    expect((await runInProcess(['apps', 'list'], { env: fn })).exitCode).toBe(0)
  })

  test('is read from a local data directory, with FND_DATA first', async () => {
    const data = join(dir, 'fnd-data')
    mkdirSync(data, { recursive: true })
    writeFileSync(join(data, 'admin.token'), `${server.token}\n`)
    const here = { ...env, FND_URL: server.url }
    expect((await runInProcess(['apps', 'list'], { env: here, cwd: dir })).exitCode).toBe(0)
    const named = { ...here, FND_DATA: data }
    expect((await runInProcess(['apps', 'list'], { env: named, cwd: '/' })).exitCode).toBe(0)
    expect((await runInProcess(['apps', 'list'], { env: here, cwd: '/' })).exitCode).toBe(4)
  })
})
