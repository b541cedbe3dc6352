/**
 * Installs fnd with npm in each way that installing.md describes, and runs a function with it. This
 * needs the npm registry, so it is not part of `npm test`. The git URL installs the last commit.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { version } from '../package.json' with { type: 'json' }

const root = join(import.meta.dir, '..')
const dir = mkdtempSync(join(tmpdir(), 'fnd-install-'))
writeFileSync(join(dir, 'hello.ts'), `export default (name: string) => 'hello ' + name`)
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

let failed = 0
for (const [name, get] of Object.entries(methods)) {
  const output = await get()
    .then(fnd => $`${fnd} run hello.ts -d Ada`.text())
    .catch(error => `${error}\n${error.stderr ?? ''}`.slice(-2000))
  const isCorrect = output.trim() === 'hello Ada'
  if (!isCorrect) failed += 1
  console.log(isCorrect ? `ok    install: ${name}` : `FAIL  install: ${name}: ${output}`)
}
rmSync(dir, { recursive: true })
console.log(`${Object.keys(methods).length - failed} passed, ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1
