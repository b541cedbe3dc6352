/** A new Windows for each test file: Wine 10 from Debian 13, with its own drive C. */
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { $ } from 'bun'
import { condaWindowsDir } from '../conda.ts'
import { inRunnerNetwork } from '../runner-network.ts'
import { installDebian } from '../service/debian.ts'

/** With the first installation of Debian, which takes about two minutes. */
export const setupMs = 900_000

const variables = {
  HOME: '/root',
  PATH: '/usr/bin',
  LANG: 'C.UTF-8',
  WINEDEBUG: '-all',
  // Wine would offer to download .NET and a browser.
  WINEDLLOVERRIDES: 'mscoree=;mshtml=',
  WINEPATH: String.raw`C:\bin;C:\node;C:\npm`,
}

export interface WineOptions {
  /** A path of this machine, below `drive`. */
  readonly cwd?: string
  readonly env?: Readonly<Record<string, string>>
}

export interface WineProcess {
  readonly child: Bun.Subprocess
  readonly stdout: () => string
  readonly stderr: () => string
}

export class Wine implements AsyncDisposable {
  readonly #dir = mkdtempSync(join(tmpdir(), 'fnd-wine-'))
  readonly #debian: string
  /** Where drive C is on this machine. Its folders `bin`, `node` and `npm` are on the PATH. */
  readonly drive = join(this.#dir, 'home/.wine/drive_c')

  private constructor(debian: string) {
    this.#debian = debian
    for (const path of [this.drive, join(this.#dir, 'tmp')]) mkdirSync(path, { recursive: true })
  }

  static async start(): Promise<Wine> {
    const debian = await installDebian({ name: 'trixie', packages: 'wine,wine64' }, inRunnerNetwork)
    const wine = new Wine(debian)
    // Wine's services keep the output of the first program open, so that program is wineboot.
    await wine.#spawn(['wineserver', '--persistent']).child.exited
    await wine.ok(['wineboot', '--init'])
    return wine
  }

  async installNode(): Promise<void> {
    // Not every mirror of conda-forge has a newer Node for Windows.
    const node = await condaWindowsDir('nodejs=22', inRunnerNetwork)
    await $`cp -a ${node} ${this.drive}/node`
  }

  /** The path on Windows of a path below `drive`. */
  pathOf(path: string): string {
    return `C:\\${relative(this.drive, path).replaceAll('/', '\\')}`
  }

  start(command: readonly string[], options?: WineOptions): WineProcess {
    return this.#spawn(['wine', ...command], options)
  }

  async run(command: readonly string[], options?: WineOptions) {
    const { child, stdout, stderr } = this.start(command, options)
    return { code: await child.exited, stdout: stdout(), stderr: stderr() }
  }

  /** Resolves with the standard output, and rejects if the command fails. */
  async ok(command: readonly string[], options?: WineOptions): Promise<string> {
    const { code, stdout, stderr } = await this.run(command, options)
    if (code === 0) return stdout
    throw new Error(`${command.join(' ')} exited with ${code}:\n${(stdout + stderr).slice(-3000)}`)
  }

  /** The output goes to files, because Node for Windows cannot write to a pipe of Linux. */
  #spawn(command: readonly string[], { cwd = this.drive, env }: WineOptions = {}): WineProcess {
    const home = join(this.#dir, 'home')
    const view = [
      ...['--ro-bind', this.#debian, '/', '--dev', '/dev', '--proc', '/proc'],
      ...['--bind', home, '/root', '--bind', join(this.#dir, 'tmp'), '/tmp'],
      ...['--ro-bind', '/etc/resolv.conf', '/etc/resolv.conf'],
      ...['--chdir', join('/root', relative(home, cwd))],
    ]
    const output = join(this.#dir, crypto.randomUUID())
    const [stdout, stderr] = [openSync(`${output}.out`, 'a'), openSync(`${output}.err`, 'a')]
    const child = Bun.spawn(['bwrap', ...view, ...command], {
      env: { ...variables, ...env },
      stdio: ['ignore', stdout, stderr],
    })
    for (const fd of [stdout, stderr]) closeSync(fd)
    const reader = (ending: string) => () => readFileSync(`${output}.${ending}`, 'utf8')
    return { child, stdout: reader('out'), stderr: reader('err') }
  }

  /** Ends every program of this Windows. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const flag of ['--kill', '--wait']) await this.#spawn(['wineserver', flag]).child.exited
    rmSync(this.#dir, { recursive: true })
  }
}
