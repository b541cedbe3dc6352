import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { $ } from 'bun'
import { condaProgram } from './conda.ts'

test('actionlint accepts the GitHub workflow', async () => {
  const workflow = join(import.meta.dir, '../../.github/workflows/ci.yml')
  const actionlint = await condaProgram('actionlint')
  const { exitCode, stdout, stderr } = await $`${actionlint} ${workflow}`.quiet().nothrow()
  expect({ exitCode, output: `${stdout}${stderr}` }).toEqual({ exitCode: 0, output: '' })
}, 600_000)
