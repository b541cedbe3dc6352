/**
 * Installs fnd with npm in each way that installing.md describes, and runs a function and a web app
 * with it. This needs the npm registry, so it is not part of `npm test`. The git URL installs the
 * last commit.
 */
import { strictEqual } from 'node:assert'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { version } from '../package.json' with { type: 'json' }
import { Fnd } from '../test/e2e/fnd.ts'

const root = join(import.meta.dir, '..')
const dir = mkdtempSync(join(tmpdir(), 'fnd-install-'))
writeFileSync(join(dir, 'hello.ts'), `export default (name: string) => 'hello ' + name`)
mkdirSync(join(dir, 'shop'))
writeFileSync(join(dir, 'shop/package.json'), '{ "scripts": { "start": "node server.js" } }')
writeFileSync(
  join(dir, 'shop/server.js'),
  `require('node:http').createServer((_, response) => response.end('open')).listen(process.env.PORT)`,
)
// Install scripts of dependencies download things that fnd does not need.
const shell = join(dir, 'own-scripts')
writeFileSync(shell, '#!/bin/sh\n[ "$npm_package_name" != fnd ] || exec sh "$@"\n', { mode: 0o755 })
$.cwd(dir).env({ ...process.env, DOCKER_HOST: 'none' })

async function install(from: string, ...flags: string[]): Promise<string> {
  const prefix = join(dir, 'prefix')
  await $`npm install -g --prefer-offline --prefix ${prefix} ${flags} ${from}`.quiet()
  return join(prefix, 'bin/fnd')
}

// npm clones a git URL several times, each time with all of its history.
const repository = join(dir, 'fnd.git')
await $`git clone --quiet --bare --depth 1 ${`file://${root}`} ${repository}`

/** Each method resolves to the path of the installed command. */
const methods: Record<string, () => Promise<string>> = {
  async 'the packed project'() {
    await $`npm pack ${root}`.quiet()
    return install(`./fnd-${version}.tgz`, '--ignore-scripts')
  },
  'a git URL, over that installation': () =>
    install(`git+file://${repository}`, '--ignore-scripts=false', `--script-shell=${shell}`),
}

async function checkCommand(command: string): Promise<void> {
  strictEqual((await $`${command} run hello.ts -d Ada`.text()).trim(), 'hello Ada')
  await using server = new Fnd()
  await server.start(command)
  const login = ['--url', server.url, '--token', server.token]
  const { url } = await $`${command} deploy shop --app shop --json ${login}`.json()
  strictEqual(await (await fetch(url)).text(), 'open')
  strictEqual(await server.stop(), 0)
}

let failed = 0
for (const [name, get] of Object.entries(methods)) {
  const problem = await get()
    .then(checkCommand)
    .catch(error => `${error}\n${error.stderr ?? ''}`.slice(-2000))
  if (problem) failed += 1
  console.log(problem ? `FAIL  install: ${name}: ${problem}` : `ok    install: ${name}`)
}
rmSync(dir, { recursive: true })
console.log(`${Object.keys(methods).length - failed} passed, ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1
