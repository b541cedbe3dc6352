import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { temporaryDir } from '../../store/sample.ts'

test('a large bundle is written twice and read once in little memory', async () => {
  using dir = temporaryDir()
  const program = join(import.meta.dir, '../../store/fixtures/large-bundle.ts')
  const child = Bun.spawn([process.execPath, program, dir.path], { stdout: 'pipe' })
  const { bytes, grownMib } = JSON.parse(await new Response(child.stdout).text())
  expect(await child.exited).toBe(0)
  expect(bytes).toBeGreaterThan(200 * 1024 * 1024)
  expect(grownMib).toBeLessThan(100)
})
