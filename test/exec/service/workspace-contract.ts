/** What the writable directory of a web service promises, however the host provides it. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { binary, descendants, Fnd, type FnFields } from '../../e2e/fnd.ts'
import { isAlive } from '../../processes.ts'
import { until } from '../../until.ts'
import { deployService, tryService } from './setup.ts'

/** `wrapper` executes fnd. `isOverlay` is undefined if either kind of directory will do. */
export function testWorkspace(wrapper: readonly string[] = [], isOverlay?: boolean): Fnd {
  const fnd = new Fnd({ FND_SPARE_WORKERS: '0' })
  const [program = binary, ...args] = [...wrapper, binary]
  beforeAll(() => fnd.start(program, args))
  afterAll(() => fnd[Symbol.asyncDispose]())
  // Services that start by themselves would create directories after a restart.
  const deploy = (service = {}, { settings = {}, ...fields }: FnFields = {}) =>
    deployService(fnd, service, { ...fields, settings: { 'always-on': false, ...settings } })

  test('an instance changes its own files only, and they go with it', async () => {
    const { fn, run, logs } = await deploy({
      web: 'node server.js; true',
      files: { 'a.txt': 'deployed', 'lib/b.txt': 'deployed' },
    })
    const change = `
      fs.appendFileSync('a.txt', '!')
      fs.rmSync('lib', { recursive: true })
      fs.mkdirSync('lib')
      for (const dir of ['lib', process.env.HOME, require('os').tmpdir()]) {
        fs.writeFileSync(dir + '/new', 'x')
      }`
    const read = `[
      fs.readFileSync('a.txt', 'utf8'), fs.readdirSync('lib'), fs.readdirSync(process.env.HOME),
    ]`
    expect(await run(change)).toBeNull()
    expect(await run(read)).toEqual(['deployed!', ['new'], ['new']])
    const stored = join(fnd.dataDir, 'bundles', fn.image.slice('bundle:'.length), 'a.txt')
    expect(readFileSync(stored, 'utf8')).toBe('deployed')
    if (isOverlay !== undefined) expect(fnd.logText().includes('no overlay')).toBe(!isOverlay)

    await fnd.api('PUT', `/v2/fns/${fn.id}`, { config: { CHANGED: '1' } })
    expect(await run(read)).toEqual(['deployed', ['b.txt'], []])
    await until(async () => (await logs()).includes('stopped gracefully'), 'SIGTERM arrives')
  })

  test('later instances get only what was transpiled before the first request', async () => {
    const large = (value: string) => `module.exports = '${value}'\n${'void 0\n'.repeat(20_000)}`
    const { run } = await deploy({
      web: 'node main.js',
      files: {
        'main.js': `globalThis.early = require('./early.js'); require('./server.js')`,
        'early.js': large('early'),
        'late.js': large('late'),
      },
    })
    const cacheDir = 'process.env.BUN_RUNTIME_TRANSPILER_CACHE_PATH'
    const list = `fs.readdirSync(${cacheDir})`
    expect(await run(`[${list}, require('./late.js'), ${list}.length]`)).toEqual([[], 'late', 1])
    const [firstId, late] = (await run(`[id, ${list}[0]]`)) as string[]
    await run('setTimeout(process.exit, 10) && 1')
    await until(async () => {
      const id = await run('id').catch(() => undefined)
      return typeof id === 'string' && id !== firstId
    }, 'another instance runs')
    const [early, names] = (await run(`[early, ${list}]`)) as [string, string[]]
    expect(early).toBe('early')
    // The other one is fnd's preload.
    expect(names).toHaveLength(2)
    expect(names).not.toContain(late)
  })

  test('a database is reported once, in the logs and with the function', async () => {
    const { fn, name, run, logs } = await deploy()
    await run(`fs.writeFileSync('app.sqlite', 'x')`)
    await until(async () => (await logs()).includes('wrote app.sqlite, which will not be kept'))
    const argv = [binary, 'fns', 'show', `e2e/${name}`, '--url', fnd.url]
    const show = Bun.spawn(argv, { env: fnd.environment })
    expect(await show.stdout.text()).toMatch(/warning +the service wrote app.sqlite/)
    expect(await show.exited).toBe(0)

    await fnd.api('PUT', `/v2/fns/${fn.id}`, { config: { CHANGED: '1' } })
    await run(`fs.writeFileSync('app.sqlite', 'x')`)
    await until(async () => (await logs()).includes('stopped gracefully'))
    expect((await logs()).match(/will not be kept/g)).toHaveLength(1)
  })

  test('the size is limited', async () => {
    const web = 'head -c 3000000 /dev/zero > big && sleep 600'
    const { failure } = await tryService(fnd, { web }, { settings: { disk: 1 } })
    expect(failure).toMatchObject({ cause: 'disk-full' })
  })

  test('a crash of fnd kills the processes, and the next start removes the files', async () => {
    const { run } = await deploy({ web: 'node server.js; true' })
    await run(`setInterval(() => fs.writeFileSync('f' + Math.random(), ''), 5) && 1`)
    const pids = descendants(fnd.pid)
    await fnd.stop('SIGKILL')
    await until(() => !pids.some(isAlive), 'all processes have exited with fnd')
    await fnd.start(program, args)
    const work = join(fnd.dataDir, 'run/work')
    expect(existsSync(work) ? readdirSync(work) : []).toEqual([])
    expect(await run(`fs.readdirSync('.').sort()`)).toEqual(['fnd.json', 'server.js'])
  })

  return fnd
}
