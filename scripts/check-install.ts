/**
 * Installs fnd with npm in each way that installing.md describes, and runs a function and a web app
 * with it. This needs the npm registry, so it is not part of `npm test`. The git URL installs the
 * last commit.
 */
import { match, strictEqual } from 'node:assert'
import { mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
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
// Like the PATH of sudo for a user of nvm, this one has no Node.
const withoutNode = join(dir, 'without-node')
await $`mkdir ${withoutNode} && ln -s ${Bun.which('readlink')} ${withoutNode}`
const prefix = join(dir, 'prefix')

async function install(from: string, ...flags: string[]): Promise<string> {
  await $`npm install -g --prefer-offline --prefix ${prefix} ${flags} ${from}`.quiet()
  return join(prefix, 'bin/fnd')
}

// npm clones a git URL several times, each time with all of its history.
const repository = join(dir, 'fnd.git')
await $`git clone --quiet --bare --depth 1 ${`file://${root}`} ${repository}`

const gitFlags = ['--allow-git=root', '--install-links']

/** Each method resolves to the path of the installed command. */
const methods: Record<string, () => Promise<string>> = {
  async 'the packed project'() {
    await $`npm pack ${root}`.quiet()
    return install(`./fnd-${version}.tgz`, '--ignore-scripts')
  },
  async 'a git URL, over that installation'() {
    const flags = ['--ignore-scripts=false', `--script-shell=${shell}`, ...gitFlags]
    const command = await install(`git+file://${repository}`, ...flags)
    // A user who cannot change the link gets the shell script too.
    match(realpathSync(command), /\/packaging\/fnd\.sh$/)
    return command
  },
  async 'a git URL with the newest npm'() {
    await $`npm install --ignore-scripts --prefix ${dir}/newest npm@latest`.quiet()
    const flags = ['--prefer-offline', '--ignore-scripts', '--prefix', prefix, ...gitFlags]
    const npm = join(dir, 'newest/node_modules/.bin/npm')
    await $`${npm} install -g ${flags} ${`git+file://${repository}`}`.quiet()
    return join(prefix, 'bin/fnd')
  },
}

async function checkCommand(command: string): Promise<void> {
  strictEqual((await $`${command} run hello.ts -d Ada`.text()).trim(), 'hello Ada')
  const line = await $`${command} --version`.env({ PATH: withoutNode }).text()
  strictEqual(line.split(' ')[1], version)
  await using server = new Fnd()
  await server.start(command)
  // A supervisor's signals, including SIGKILL, must reach the server itself.
  match(realpathSync(`/proc/${server.pid}/exe`), /\/dist\/fnd$/)
  const login = ['--url', server.url, '--token', server.token]
  const { url } = await $`${command} deploy shop --app shop --json ${login}`.json()
  strictEqual(await (await fetch(url)).text(), 'open')
  strictEqual(await server.stop(), 0)
}

async function checkRemoval(): Promise<void> {
  await $`npm uninstall -g --prefix ${prefix} fnd`.quiet()
  strictEqual(readdirSync(join(prefix, 'bin')).join(), '')
}

const checks = [
  ...Object.entries(methods).map(([name, get]) => ({ name, run: () => get().then(checkCommand) })),
  { name: 'its removal', run: checkRemoval },
]
let failed = 0
for (const { name, run } of checks) {
  const problem = await run().catch(error => `${error}\n${error.stderr ?? ''}`.slice(-2000))
  if (problem) failed += 1
  console.log(problem ? `FAIL  install: ${name}: ${problem}` : `ok    install: ${name}`)
}
rmSync(dir, { recursive: true })
console.log(`${checks.length - failed} passed, ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1
