/**
 * Some samples ask for the `latest` of a package. Their lock files have no download addresses, so
 * `npm ci` looks the tag up, and refuses the lock file as soon as there is a newer release.
 */
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { Glob } from 'bun'

/** Copies a folder of samples, and replaces each `latest` with the version of the lock file. */
export function copyPinned(from: string, to: string): void {
  cpSync(from, to, { recursive: true })
  for (const lockPath of new Glob('*/package-lock.json').scanSync({ cwd: to, absolute: true })) {
    const { packages } = JSON.parse(readFileSync(lockPath, 'utf8'))
    const path = join(dirname(lockPath), 'package.json')
    const pinned = readFileSync(path, 'utf8').replace(
      /"([^"]+)": "latest"/g,
      (_, name: string) => `"${name}": "${packages[`node_modules/${name}`].version}"`,
    )
    writeFileSync(path, pinned)
  }
}
