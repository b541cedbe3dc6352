import { afterAll, beforeEach, describe, expect, test } from 'bun:test'
import { chmodSync, linkSync, mkdirSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { treeMaker } from '../files.ts'
import { onlyBundle } from './deploy-files.ts'
import { openDeployServer } from './deploy-server.ts'
import { runInProcess } from './in-process.ts'

const server = await openDeployServer()
const tree = treeMaker()
beforeEach(() => server.reset())
afterAll(() => server.close())

const hello = 'export default (input: unknown) => ({ hello: input })\n'

const run = (args: readonly string[], cwd: string) =>
  runInProcess(['deploy', '--no-check', ...args], { server, cwd })

async function manifest(): Promise<unknown> {
  return JSON.parse((await onlyBundle(server)).get('fnd.json')?.text ?? '')
}

describe('deploy of a file', () => {
  test('creates the bundle, app, function and trigger, and prints the URL', async () => {
    const root = tree({ 'hello.ts': hello })
    const { stdout, exitCode } = await run(['hello.ts'], root)
    expect(exitCode).toBe(0)
    const url = `${server.url}/t/default/hello`
    expect(stdout).toContain(`  ${url}\ncall it with:\n  curl ${url}\n`)
    const id = [...server.bundles.keys()][0]
    expect((await server.rows()).fns[0]).toMatchObject({ name: 'hello', image: `bundle:${id}` })
    expect((await server.rows()).triggers[0]).toMatchObject({ source: '/hello', type: 'http' })
    expect(await manifest()).toEqual({
      version: 1,
      kind: 'module',
      traced: true,
      entry: 'hello.ts',
      noThreads: true,
      concurrency: 100,
      node: { commonJs: true, needsLoader: true },
    })
  })

  test('--json prints names, ids and addresses', async () => {
    const { stdout } = await run(['hello.ts', '--json'], tree({ 'hello.ts': hello }))
    const [app, fn] = [(await server.rows()).apps[0], (await server.rows()).fns[0]]
    expect(JSON.parse(stdout)).toEqual({
      app: 'default',
      fn: 'hello',
      app_id: app?.id,
      fn_id: fn?.id,
      url: `${server.url}/t/default/hello`,
      invoke_url: `${server.url}/invoke/${fn?.id}`,
      version: 1,
    })
  })

  test('a second deploy uploads nothing and keeps omitted settings', async () => {
    const root = tree({ 'hello.ts': hello })
    await run(['hello.ts', '--memory', '256', '--path', 'greet'], root)
    await run(['hello.ts', '--config', 'A=1'], root)
    expect(server.requests.filter(line => line.startsWith('PUT /fnd/v1/bundles'))).toHaveLength(1)
    expect((await server.rows()).fns).toHaveLength(1)
    expect((await server.rows()).fns[0]).toMatchObject({ memory: 256, config: { A: '1' } })
    expect((await server.rows()).triggers).toMatchObject([{ source: '/greet' }])
  })

  test('--path moves the trigger; --no-trigger makes none', async () => {
    const root = tree({ 'hello.ts': hello })
    await run(['hello.ts'], root)
    const moved = await run(['hello.ts', '--path', '/new', '--json'], root)
    expect(JSON.parse(moved.stdout).url).toBe(`${server.url}/t/default/new`)
    expect((await server.rows()).triggers).toHaveLength(1)
    const none = await run(['hello.ts', '--name', 'quiet', '--no-trigger', '--json'], root)
    expect(JSON.parse(none.stdout).url).toBeNull()
    const clash = await run(['hello.ts', '--name', 'other', '--path', '/new'], root)
    expect(clash).toMatchObject({ exitCode: 1 })
    expect(clash.stderr).toContain('choose another with --path')
  })

  test('another file of the same name replaces the function only with --name', async () => {
    const root = tree({ 'users/get.ts': hello, 'orders/get.ts': hello })
    await run(['users/get.ts'], root)
    expect((await run(['get.ts'], join(root, 'users'))).exitCode).toBe(0)
    const other = await run(['orders/get.ts'], root)
    expect(other).toMatchObject({ exitCode: 1 })
    expect(other.stderr).toContain('--name')
    expect((await run(['orders/get.ts', '--name', 'get'], root)).exitCode).toBe(0)
  })

  test.each(['.git', 'package.json'])('files are identified by their path from %s', async mark => {
    const root = tree({ [mark]: '{}', 'users/get.ts': hello, 'orders/get.ts': hello })
    await run(['get.ts'], join(root, 'users'))
    const other = await run(['get.ts'], join(root, 'orders'))
    expect(other.stderr).toContain('was deployed from users/get.ts, not orders/get.ts')
    const clone = tree({ [mark]: '{}', 'users/get.ts': hello })
    expect((await run([join(clone, 'users/get.ts')], root)).exitCode).toBe(0)
  })

  test("a file whose path ends with the first file's path is a different file", async () => {
    const root = tree({ 'get.ts': hello, 'orders/get.ts': hello })
    await run(['get.ts'], root)
    expect((await run(['orders/get.ts'], root)).exitCode).toBe(1)
  })

  test("a deploy to another function's path changes nothing", async () => {
    const root = tree({ 'a.ts': hello, 'b.ts': hello })
    await run(['a.ts'], root)
    await run(['b.ts'], root)
    const before = JSON.stringify(await server.rows())
    expect((await run(['b.ts', '--path', '/a', '--memory', '256'], root)).exitCode).toBe(1)
    expect(JSON.stringify(await server.rows())).toBe(before)
  })

  test('options become fields and annotations', async () => {
    const limits = ['--memory', '64', '--timeout', '5', '--idle-timeout', '6']
    const more = ['--concurrency', '8', '--min-instances', '1', '--max-instances', '2']
    const args = ['hello.ts', '--app', 'shop', ...limits, ...more, '--network', 'none']
    await run(args, tree({ 'hello.ts': hello }))
    expect((await server.rows()).fns[0]).toMatchObject({
      memory: 64,
      timeout: 5,
      idle_timeout: 6,
      annotations: {
        'fnd.io/concurrency': 8,
        'fnd.io/min-instances': 1,
        'fnd.io/max-instances': 2,
        'fnd.io/network': 'none',
      },
    })
  })
})

describe('bundles', () => {
  test('includes npm dependencies, and detects the FDK', async () => {
    const root = tree({
      'node_modules/@fnproject/fdk/package.json': '{"name":"@fnproject/fdk","main":"i.js"}',
      'node_modules/@fnproject/fdk/i.js': 'exports.handle = fn => globalThis.handled = fn',
      'func.js': `const fdk = require('@fnproject/fdk')\nfdk.handle(input => input)\n`,
    })
    await run(['func.js'], root)
    expect(await manifest()).toEqual({
      version: 1,
      kind: 'module',
      traced: true,
      entry: 'func.js',
      form: 'fdk',
      noThreads: true,
      main: true,
      node: {},
    })
    const sdk = (await onlyBundle(server)).get('node_modules/@fnproject/fdk/i.js')
    expect(sdk?.text).toContain('globalThis.handled')
  })

  test('a module that opens its own socket handles one call at a time', async () => {
    await run(['x.ts'], tree({ 'x.ts': 'console.log(process.env.FN_LISTENER)' }))
    expect(await manifest()).toMatchObject({ form: 'fdk' })
  })

  test('CommonJS with module.exports gets the default concurrency of modules', async () => {
    await run(['x.cjs'], tree({ 'x.cjs': 'module.exports = input => input' }))
    expect(await manifest()).toMatchObject({ concurrency: 100 })
  })

  test('includes files imported with type "file"', async () => {
    const source = `import path from './logo.txt' with { type: 'file' }\nexport default () => path\n`
    await run(['x.ts'], tree({ 'x.ts': source, 'logo.txt': 'LOGO' }))
    const entries = await onlyBundle(server)
    expect(entries.get('logo.txt')?.text).toBe('LOGO')
  })

  test("a directory's entry point comes from package.json, or is index.ts", async () => {
    const named = tree({
      'package.json': '{"main":"lib/start.js"}',
      'lib/start.js': hello.slice(0, 0),
    })
    writeFileSync(join(named, 'lib/start.js'), 'export default () => "from lib"')
    await run([named, '--app', 'a', '--name', 'b'], '/')
    expect(await manifest()).toMatchObject({ entry: 'lib/start.js' })
    const shop = join(tree({}), 'my shop')
    mkdirSync(shop)
    writeFileSync(join(shop, 'index.ts'), hello)
    const { stdout } = await run(['my shop', '--json'], join(shop, '..'))
    expect(JSON.parse(stdout)).toMatchObject({ app: 'my-shop', fn: 'my-shop' })
  })

  test('source errors are shown with file and line', async () => {
    const root = tree({
      'bad.ts': 'export default () => {\n  return 1 +\n}\n',
      'lost.ts':
        "import { x } from './nowhere.ts'\nimport y from 'no-such-package'\nexport default [x, y]\n",
    })
    const bad = await run(['bad.ts'], root)
    expect(bad).toMatchObject({ exitCode: 1, stdout: '' })
    expect(bad.stderr).toContain('bad.ts:3:1: ')
    const lost = await run(['lost.ts'], root)
    expect(lost.stderr).toContain('lost.ts:1:19: ')
    expect(lost.stderr).toContain('lost.ts:2:15: ')
    expect((await server.rows()).apps).toEqual([])
  })
})

describe('deploy --exec', () => {
  test('a single file', async () => {
    const root = tree({ program: '#!/bin/sh\n' })
    await run(['--exec', './program'], root)
    expect(await manifest()).toEqual({ version: 1, kind: 'program', entry: 'program' })
    expect((await onlyBundle(server)).get('program')?.mode).toBe(0o755)
  })

  test('a directory, with its executable found or named', async () => {
    const root = tree({
      run: '#!/bin/sh\n',
      'data/list.txt': 'x',
      '.git/config': 'y',
      'fnd-data/admin.token': 'the token of a server that keeps its data here',
      helper: '#!/bin/sh\n',
    })
    chmodSync(join(root, 'run'), 0o700)
    symlinkSync('data/list.txt', join(root, 'link.txt'))
    await run(['--exec', root, '--app', 'a', '--name', 'b'], '/')
    expect(await manifest()).toMatchObject({ entry: 'run' })
    const entries = await onlyBundle(server)
    expect([...entries.keys()]).toEqual(['data/list.txt', 'fnd.json', 'helper', 'link.txt', 'run'])
    expect(entries.get('helper')?.mode).toBe(0o644)
    chmodSync(join(root, 'helper'), 0o755)
    server.bundles.clear()
    await run(['--exec', root, '--entry', './helper'], '/')
    expect(await manifest()).toMatchObject({ entry: 'helper' })
  })

  test('refuses files that cannot form a bundle', async () => {
    const out = tree({ 'main.sh': '' })
    symlinkSync('/etc/passwd', join(out, 'link'))
    expect((await run(['--exec', out], '/')).stderr).toContain('outside of the directory')
    const none = await run(['--exec', tree({ a: '' })], '/')
    expect(none).toMatchObject({ exitCode: 2 })
    expect(none.stderr).toContain('--entry')
    expect((await run(['--exec', tree({ 'fnd.json': '' })], '/')).exitCode).toBe(2)
    expect((await run(['x.py'], tree({ 'x.py': '' }))).stderr).toContain('--exec')
    expect((await run(['missing.ts'], '/')).exitCode).toBe(2)
  })
})

describe('a directory deployed by mistake', () => {
  test('is refused before its files are copied when they are too large', async () => {
    const root = tree({ run: '#!/bin/sh\n', 'disk.img': '' })
    chmodSync(join(root, 'run'), 0o755)
    truncateSync(join(root, 'disk.img'), 20e9)
    const { exitCode, stderr } = await run(['--exec', root], '/')
    expect(exitCode).toBe(1)
    expect(stderr).toContain('the largest is disk.img with 20000 MB')
  })

  test('is refused when they are too many', async () => {
    const root = tree({ run: '#!/bin/sh\n' })
    for (let n = 0; n < 20_000; n++) linkSync(join(root, 'run'), join(root, `${n}`))
    const { exitCode, stderr } = await run(['--exec', root], '/')
    expect(exitCode).toBe(2)
    expect(stderr).toContain('more than 20000 files')
  })
})
