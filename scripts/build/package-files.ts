/** Finds files in the npm packages of other platforms, which `npm install` leaves out. */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { $ } from 'bun'
import type { PackageFile } from './targets.ts'

const modules = join(import.meta.dir, '../../node_modules')

/** Where fnd is another project's dependency, its own dependencies may lie further up. */
function installedAt(name: string): string {
  const folders = createRequire(import.meta.path).resolve.paths(name) ?? []
  const found = folders.map(folder => join(folder, name)).find(path => existsSync(path))
  return found ?? join(modules, name)
}

function installedVersion(name: string): string {
  const path = join(installedAt(name), 'package.json')
  return (JSON.parse(readFileSync(path, 'utf8')) as { version: string }).version
}

async function download(spec: string, file: string, path: string): Promise<void> {
  mkdirSync(dirname(path), { recursive: true })
  const scratch = mkdtempSync(`${path}.partial-`)
  try {
    // Bun's shell can start npm on Windows, where that is a batch file.
    const packed = await $`npm pack --loglevel error ${spec}`.cwd(scratch).quiet().nothrow()
    if (packed.exitCode !== 0) throw new Error(`npm cannot get ${spec}:\n${packed.stderr}`)
    const [archive = ''] = readdirSync(scratch)
    const files = await new Bun.Archive(readFileSync(join(scratch, archive))).files()
    const content = files.get(`package/${file}`)
    if (content === undefined) throw new Error(`${spec} has no file ${file}`)
    writeFileSync(join(scratch, 'file'), await content.bytes(), { mode: 0o755 })
    renameSync(join(scratch, 'file'), path)
  } finally {
    rmSync(scratch, { recursive: true })
  }
}

/**
 * Resolves with the file's path. If it is not installed, npm fetches its package in the version of
 * the package `sibling`, and the file is kept under node_modules/.cache.
 */
export async function packageFile({ name, file }: PackageFile, sibling: string): Promise<string> {
  const installed = join(installedAt(name), file)
  if (existsSync(installed)) return installed
  const version = installedVersion(sibling)
  const cached = join(modules, '.cache/fnd-build', `${name}-${version}`, file)
  if (!existsSync(cached)) await download(`${name}@${version}`, file, cached)
  return cached
}
