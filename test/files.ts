/** Temporary directories with given files. */
import { afterAll } from 'bun:test'
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'

export type Files = Readonly<Record<string, string | Uint8Array>>

export function writeFiles(dir: string, files: Files, mode = 0o666): void {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, path)), { recursive: true })
    writeFileSync(join(dir, path), content, { mode })
  }
}

/** Call it at the top of a test file. The directory is removed after the file's last test. */
export function scratchDir(): string {
  const dir = realpathSync(mkdtempSync(join(tmpdir(), 'fnd-test-')))
  afterAll(() => rmSync(dir, { recursive: true, force: true }))
  return dir
}

/** Returns a function that creates a fresh directory with these files in `parent`. */
export function treeMaker(parent = scratchDir()): (files?: Files) => string {
  return (files = {}) => {
    const dir = mkdtempSync(join(parent, 'tree-'))
    writeFiles(dir, files)
    return dir
  }
}
