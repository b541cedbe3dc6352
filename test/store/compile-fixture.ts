import { afterAll } from 'bun:test'
import { join } from 'node:path'
import { build, thisMachine } from '../../build.ts'
import { targetFor } from '../../scripts/build/targets.ts'
import { temporaryDir } from './sample.ts'

/**
 * Builds a script of `fixtures/` as fnd is built, so that it starts in less than half the time.
 * Call it at the top of a test file. Resolves with the path of the executable.
 */
export async function compileFixture(name: string): Promise<string> {
  const dir = temporaryDir()
  afterAll(() => dir[Symbol.dispose]())
  const entry = join(import.meta.dir, 'fixtures', `${name}.ts`)
  const outfile = join(dir.path, name)
  const host = thisMachine()
  await build({ entry, outfile, target: targetFor(host), host })
  return outfile
}
