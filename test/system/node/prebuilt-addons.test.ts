/** `--build` with the real sharp, for a server that reports another processor. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { runCli } from '../../cli/run-cli.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { imageWidth, writeSharpProject } from './sharp.ts'

const otherCpu = process.arch === 'x64' ? 'arm64' : 'x64'
const fnd = new Fnd()
const [original, cache] = [join(fnd.dir, 'original'), join(fnd.dir, 'npm')]

const proxy = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  idleTimeout: 0,
  async fetch(request) {
    const { pathname, search } = new URL(request.url)
    const { method, headers } = request
    const body = request.body && (await request.bytes())
    headers.delete('transfer-encoding')
    const init = { method, headers, body, decompress: false }
    const response = await fetch(fnd.url + pathname + search, init)
    if (pathname !== '/fnd/v1/platforms') return response
    const items = [{ os: 'linux', cpu: otherCpu, libc: 'glibc' }]
    return Response.json({ items }, { headers: response.headers })
  },
})

beforeAll(async () => {
  await writeSharpProject(original, cache, [
    ['linux', process.arch],
    ['linux', otherCpu],
  ])
  await fnd.start()
}, 600_000)

afterAll(async () => {
  await proxy.stop(true)
  await fnd[Symbol.asyncDispose]()
})

function project(app: string) {
  const cwd = join(fnd.dir, app)
  cpSync(original, cwd, { recursive: true })
  const env = { npm_config_cache: cache, npm_config_offline: 'true', HOME: fnd.dir }
  const run = (line: string, url = proxy.url.origin) =>
    runCli([...line.split(' '), '--app', app], { server: { url, token: fnd.token }, cwd, env })
  return { cwd, run }
}

const addonsIn = (dir: string) =>
  readdirSync(join(dir, 'node_modules/@img')).filter(name => name.includes(otherCpu))
const wanted = [`sharp-libvips-linux-${otherCpu}`, `sharp-linux-${otherCpu}`]

test.each([
  ['function', {}],
  ['project', { 'func.yaml': 'schema_version: 20180708\nname: main\n' }],
  ['service', { Procfile: `web: node -e "http.createServer().listen(process.env.PORT)"` }],
])("a %s gets the server's addon, and still runs on this machine", async (app, files) => {
  const { cwd, run } = project(app)
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text)
  const { exitCode, stderr } = await run('deploy . --build')
  expect(exitCode, stderr).toBe(0)
  expect(stderr).toContain(`added for Linux ${otherCpu} (glibc): @img/sharp-`)
  expect(stderr).not.toContain('warning')
  expect((await $`node build.js`.cwd(cwd).text()).trim()).toBe(imageWidth)
  for (const name of ['package.json', 'package-lock.json']) {
    expect(readFileSync(join(cwd, name))).toEqual(readFileSync(join(original, name)))
  }
  expect((await run('export stored')).exitCode).toBe(0)
  const stored = [...new Bun.Glob(`stored/**/@img/*${otherCpu}/lib/*.{node,so*}`).scanSync(cwd)]
  expect(stored.map(path => /@img\/([^/]+)/.exec(path)?.[1]).sort()).toEqual(wanted)
})

test('a server like this machine gets nothing more, and the hint for another works', async () => {
  const { cwd, run } = project('hint')
  expect((await run('deploy . --build', fnd.url)).exitCode).toBe(0)
  expect(addonsIn(cwd)).toEqual([])
  expect((await run('deploy .')).stderr).toContain('pass --build')
  expect((await run('deploy . --build')).exitCode).toBe(0)
  expect(addonsIn(cwd).sort()).toEqual(wanted)
})

test("an addon that differs from the lock file's checksum is not deployed", async () => {
  const { cwd, run } = project('checksum')
  const path = join(cwd, 'package-lock.json')
  const lock = JSON.parse(readFileSync(path, 'utf8'))
  const integrity = `sha512-${Bun.SHA512.hash('other', 'base64')}`
  lock.packages[`node_modules/@img/sharp-linux-${otherCpu}`].integrity = integrity
  writeFileSync(path, JSON.stringify(lock))
  expect((await run('deploy . --build')).stderr).toContain('sharp has a native addon')
  expect(addonsIn(cwd)).not.toContain(`sharp-linux-${otherCpu}`)
})

test('a project without a lock file gets the addon too', async () => {
  const { cwd, run } = project('unlocked')
  rmSync(join(cwd, 'package-lock.json'))
  writeFileSync(join(cwd, '.npmrc'), 'package-lock=false\n')
  expect((await run('deploy . --build')).exitCode).toBe(0)
  expect(addonsIn(cwd).sort()).toEqual(wanted)
})
