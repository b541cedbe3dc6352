/**
 * Gets fnd in each way that docs/building.md names, and has it run a function. It needs the npm
 * registry and minutes, so it is no part of `npm test`. The git URL installs the last commit.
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

async function installed(name: string, from: string, ...flags: string[]): Promise<string> {
  const prefix = join(dir, name)
  await $`npm install -g --prefer-offline --prefix ${prefix} ${flags} ${from}`.quiet()
  return join(prefix, 'bin/fnd')
}

const fromGit = () =>
  installed('git', `git+file://${root}`, '--ignore-scripts=false', `--script-shell=${shell}`)

/** Each resolves to the path of the command. */
const ways: Record<string, () => Promise<string>> = {
  async 'the packed project'() {
    await $`npm pack ${root}`.quiet()
    return installed('pack', `./fnd-${version}.tgz`, '--ignore-scripts')
  },
  'a git URL': fromGit,
  'a git URL, over an installation': fromGit,
  async 'a release folder'() {
    const [folder, target] = [join(dir, 'release'), `linux-${process.arch}`]
    await $`npm run build -- --release ${folder} --target ${target}`.cwd(root).quiet()
    await $`sha256sum --strict -c SHA256SUMS`.cwd(folder).quiet()
    return join(folder, `fnd-${version}-${target}`)
  },
}

let failed = 0
for (const [name, get] of Object.entries(ways)) {
  const answer = await get()
    .then(fnd => $`${fnd} run hello.ts -d Ada`.text())
    .catch(error => `${error}\n${error.stderr ?? ''}`.slice(-2000))
  const isRight = answer.trim() === 'hello Ada'
  if (!isRight) failed += 1
  console.log(isRight ? `ok    install: ${name}` : `FAIL  install: ${name}: ${answer}`)
}
rmSync(dir, { recursive: true })
console.log(`${Object.keys(ways).length - failed} passed, ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1
