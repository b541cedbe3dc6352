/** Makes a Python virtual environment work at another path, with the server's interpreter. */
import { readFileSync, realpathSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'

const scriptBytesMax = 64 * 1024
/** The second line is a command for the shell, and a string for Python. */
const launcher = `#!/bin/sh\n'''exec' "$(dirname "$(readlink -f "$0")")/python" "$0" "$@" #'''\n`
/** Installers write the second form if the path is long or has a space. */
const shebang = /^#!(?:\/.*\/bin\/python[\d.]*|\/bin\/sh\n'''exec' .*\n' ''')\n/

/** The server's interpreter, if `path` is one of the environment's links to Python. */
export function interpreterOf(venv: string, path: string): string | undefined {
  if (dirname(path) !== join(venv, 'bin') || !/^python[\d.]*$/.test(basename(path)))
    return undefined
  const real = realpathSync(path)
  return real.startsWith('/usr/') ? real : `/usr/bin/${basename(real)}`
}

/** The new content of a file of the environment, if it names a path of this machine. */
export function relocated(venv: string, path: string, bytes: number): Uint8Array | undefined {
  if (path === join(venv, 'pyvenv.cfg')) {
    return Buffer.from(
      readFileSync(path, 'utf8').replace(/^home = (?!\/usr\/).*/m, 'home = /usr/bin'),
    )
  }
  if (dirname(path) !== join(venv, 'bin') || bytes > scriptBytesMax) return undefined
  const text = readFileSync(path, 'latin1')
  if (!shebang.test(text)) return undefined
  return Buffer.from(
    text.replace(shebang, () => launcher),
    'latin1',
  )
}
