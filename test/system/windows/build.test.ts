/** Builds and installs fnd with Node for Windows, under Wine. npm needs its registry for that. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { chmodSync, cpSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { version } from '../../../package.json' with { type: 'json' }
import { Fnd } from '../../e2e/fnd.ts'
import { runSteps, storyMs } from '../story.ts'
import { setupMs, Wine } from './wine.ts'

const root = join(import.meta.dir, '../../..')
const env: Record<string, string> = { npm_config_update_notifier: 'false' }
let wine: Wine
let cwd: string

beforeAll(async () => {
  wine = await Wine.start()
  await wine.installNode()
  // npm 10 would install the Bun of every platform with the package.
  await $`npm install --no-save --ignore-scripts --prefix ${wine.drive}/node npm@11`.quiet()
  env.npm_config_registry = (await $`npm config get registry`.text()).trim()
  if (process.env.NODE_EXTRA_CA_CERTS) {
    cpSync(process.env.NODE_EXTRA_CA_CERTS, join(wine.drive, 'ca.pem'), { dereference: true })
    env.NODE_EXTRA_CA_CERTS = 'C:\\ca.pem'
  }
  cwd = join(wine.drive, 'Mes projets/fnd é')
  mkdirSync(cwd, { recursive: true })
  // The files are checked out as Git for Windows does it.
  await $`git -c core.autocrlf=true checkout-index --all --prefix ${cwd}/`.cwd(root)
}, setupMs)

afterAll(() => wine[Symbol.asyncDispose]())

const inCmd = (line: string) => ['cmd', '/c', ...line.split(' ')]
const run = (line: string) => wine.run(inCmd(line), { cwd, env })
const ok = (line: string) => wine.ok(inCmd(line), { cwd, env })

async function refuseTests(): Promise<void> {
  expect(await run('npm test')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('The tests need Linux.'),
  })
}

async function buildClient(): Promise<void> {
  const { code, stderr } = await run('npm start')
  expect(stderr.slice(-2000)).toContain('The server needs Linux')
  expect(code).toBe(1)
  expect(await ok('dist\\fnd.exe --version')).toStartWith(`fnd ${version}`)
}

async function buildServer(): Promise<void> {
  const target = `linux-${process.arch}`
  await ok(`npm run build -- --release dist/release --target ${target}`)
  const release = join(cwd, 'dist/release')
  await $`sha256sum --check SHA256SUMS && sh install.sh --help`.cwd(release).quiet()
  expect(await $`dpkg --contents *.deb`.cwd(release).text()).toContain('/system/fnd.service\n')
  const program = join(release, `fnd-${version}-${target}`)
  chmodSync(program, 0o755)
  const smokeTest = $`${process.execPath} test --timeout 120000 ./test/smoke/node.test.ts`
  await smokeTest.cwd(root).env({ ...process.env, FND_BINARY: program })
  await using server = new Fnd()
  await server.start(program)
  const link =
    await $`${program} console --no-open --url ${server.url} --token ${server.token}`.text()
  expect(await (await fetch(link.trim())).text()).toContain('<title>fnd console')
}

async function installWithNpm(): Promise<void> {
  expect(await ok('npm --version')).toMatch(/^11\./m)
  await ok('npm pack')
  const file = wine.pathOf(join(cwd, `fnd-${version}.tgz`))
  const flags = ['--global', '--prefix', 'C:\\npm', '--ignore-scripts', '--prefer-offline']
  await wine.ok([...inCmd('npm install'), ...flags, file], { cwd, env })
  expect(await ok('fnd --version')).toStartWith(`fnd ${version}`)
  const { code, stderr } = await run('fnd dev')
  expect(stderr).toContain('only on Linux')
  expect(stderr).not.toContain('built in')
  expect(code).toBe(2)
}

test(
  'a clone builds the client and a server, and installs as a command',
  () => runSteps([refuseTests, buildClient, buildServer, installWithNpm]),
  storyMs,
)
