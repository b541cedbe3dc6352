/** The GitHub workflows: actionlint checks them, and the steps that need no GitHub run here. */
import { afterAll, expect, test } from 'bun:test'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { parse } from 'yaml'
import { version } from '../../package.json' with { type: 'json' }
import { condaProgram } from './conda.ts'

const root = join(import.meta.dir, '../..')
const workflows = join(root, '.github/workflows')
const dir = mkdtempSync(join(tmpdir(), 'fnd-workflow-'))
afterAll(() => rmSync(dir, { recursive: true }))

function runStep(file: string, name: string, cwd: string, env: Record<string, string> = {}) {
  const { jobs } = parse(readFileSync(join(workflows, file), 'utf8'))
  const step = Object.values<{ steps: { name?: string; run?: string }[] }>(jobs)
    .flatMap(job => job.steps)
    .find(one => one.name?.startsWith(name))
  if (step?.run === undefined) throw new Error(`${file} has no step "${name}"`)
  const shell = $`bash -eo pipefail -c ${step.run}`.cwd(cwd).env({ ...process.env, ...env })
  return shell.quiet().nothrow()
}

test.each(readdirSync(workflows))(
  'actionlint accepts %s',
  async name => {
    const actionlint = await condaProgram('actionlint')
    const { exitCode, stdout, stderr } = await $`${actionlint} ${workflows}/${name}`
      .quiet()
      .nothrow()
    expect({ exitCode, output: `${stdout}${stderr}` }).toEqual({ exitCode: 0, output: '' })
  },
  600_000,
)

test('a release needs the tag of its version', async () => {
  const check = async (GITHUB_REF_NAME: string) =>
    (await runStep('release.yml', 'Check that the tag', root, { GITHUB_REF_NAME })).exitCode
  expect([await check(`v${version}`), await check('v0.0.1')]).toEqual([0, 1])
})

test("the release's trial passes with a release folder", async () => {
  const flags = ['--release', join(dir, 'release'), '--target', `linux-${process.arch}`]
  await $`${process.execPath} build.ts ${flags}`.cwd(root).quiet()
  const { exitCode, stderr } = await runStep('release.yml', 'Install the executable for glibc', dir)
  expect(exitCode, `${stderr}`).toBe(0)
}, 600_000)

test('the job for macOS and Windows passes with the client for Linux', async () => {
  await $`${process.execPath} build.ts --target client --outfile ${dir}/dist/fnd`.cwd(root).quiet()
  const { exitCode, stderr } = await runStep('ci.yml', 'Run the client', dir)
  expect(exitCode, `${stderr}`).toBe(0)
})

test.each([
  ['no release', 'exit 1', '', 0, 'view create upload edit'],
  ['a draft', 'echo false', '', 0, 'view upload edit'],
  ['an immutable release with the same files', 'echo true', 'sums', 0, 'view download'],
  ['an immutable release without them', 'echo true', '', 1, 'view download'],
])('publishing finds %s', async (_, view, sums, exitCode, commands) => {
  const cwd = mkdtempSync(join(dir, 'publish-'))
  mkdirSync(join(cwd, 'release'))
  writeFileSync(join(cwd, 'release/SHA256SUMS'), 'sums')
  const script = `#!/bin/sh
    printf '%s ' "$2" >> commands
    case $2 in view) ${view};; download) printf '${sums}';; esac`
  writeFileSync(join(cwd, 'gh'), script, { mode: 0o755 })
  const env = { PATH: `${cwd}:${process.env.PATH}`, GITHUB_REF_NAME: 'v1.0.0' }
  expect((await runStep('release.yml', 'Attach the files', cwd, env)).exitCode).toBe(exitCode)
  expect(readFileSync(join(cwd, 'commands'), 'utf8').trim()).toBe(commands)
})
