/**
 * A copy of the checkout for the user `nobody`, with only Node, npm, git and Debian's base tools on
 * the PATH. A test that needs root or another program fails there.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { root, runCommand } from './command.ts'

const nobody = '65534'

/** The argument is the directory. */
const copyScript = `
  chmod 755 "$1"
  mkdir "$1/bin" "$1/home"
  cp -a . "$1/home/fnd"
  chown -R ${nobody}:${nobody} "$1/home"
  {
    dpkg -L bash coreutils dash findutils grep gzip libc-bin sed tar | grep -E '^(/usr)?/bin/.'
    command -v node npm npx git
  } | xargs ln -sf -t "$1/bin"`

export class UnprivilegedCopy {
  readonly #dir = mkdtempSync(join(tmpdir(), 'fnd-ci-'))
  readonly #checkout = join(this.#dir, 'home/fnd')

  /** Runs the command that follows as `nobody`, in the copy. */
  readonly prefix: readonly string[] = [
    ...['setpriv', '--reuid', nobody, '--regid', nobody, '--clear-groups'],
    ...['env', '-i', '-C', this.#checkout, `HOME=${this.#dir}/home`, `PATH=${this.#dir}/bin`],
    'NO_COLOR=1',
    ...(process.env.FND_SEED === undefined ? [] : [`FND_SEED=${process.env.FND_SEED}`]),
  ]

  /** Starts the copy's Bun, because the checkout may be readable only by root. */
  readonly bun: readonly string[] = [
    ...this.prefix,
    join(this.#checkout, relative(root, process.execPath)),
  ]

  constructor() {
    process.on('exit', () => rmSync(this.#dir, { recursive: true, force: true }))
  }

  async fill(): Promise<void> {
    const { code, output } = await runCommand(['bash', '-ec', copyScript, 'bash', this.#dir])
    if (code !== 0) throw new Error(`Copying the checkout to ${this.#dir} failed:\n${output}`)
  }
}
