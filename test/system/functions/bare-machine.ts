/**
 * A root file system with only libc and fnd: no Node, Bun, C++ runtime, shell or /etc. Programs run
 * in it in their own PID namespace, so that killing the outer process kills them all. Needs root
 * and bubblewrap.
 */
import { execFileSync } from 'node:child_process'
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { assert } from '../../../src/base/errors.ts'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

export interface Result {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}

/** Returns the shared libraries that the executable needs, including the dynamic linker. */
export function librariesOf(path: string): string[] {
  const listing = execFileSync('ldd', [path], { encoding: 'utf8' })
  return [...listing.matchAll(/(\/\S+) \(0x/g)].map(([, library = '']) => library)
}

export class BareMachine implements Disposable {
  readonly root = mkdtempSync(join(tmpdir(), 'fnd-bare-'))
  readonly #servers = new Set<Bun.Subprocess>()

  /** With `system`, the machine is a copy of that root directory instead. */
  constructor(program = binary, system?: string) {
    assert(existsSync(binary), 'dist/fnd is built: npm run build')
    if (system !== undefined) execFileSync('cp', ['-a', `${system}/.`, this.root])
    else for (const library of librariesOf(program)) this.#install(library, library)
    this.#install(program, '/app/fnd')
    for (const folder of ['proc', 'dev', 'tmp']) {
      mkdirSync(join(this.root, folder), { recursive: true })
    }
  }

  #install(source: string, place: string): void {
    const target = join(this.root, place)
    mkdirSync(dirname(target), { recursive: true })
    copyFileSync(source, target)
  }

  #command(args: readonly string[]): string[] {
    const view = ['--bind', this.root, '/', '--proc', '/proc', '--dev', '/dev', '--chdir', '/app']
    const lifetimeFlags = ['--unshare-pid', '--die-with-parent', '--cap-add', 'ALL', '--clearenv']
    return ['bwrap', ...view, ...lifetimeFlags, '/app/fnd', ...args]
  }

  async run(...args: string[]): Promise<Result> {
    const child = Bun.spawn(this.#command(args), {
      stdin: 'ignore',
      stdout: 'pipe',
      stderr: 'pipe',
      timeout: 60_000,
    })
    const [code, stdout, stderr] = await Promise.all([
      child.exited,
      new Response(child.stdout).text(),
      new Response(child.stderr).text(),
    ])
    return { code, stdout, stderr }
  }

  /** Starts a server on a free port and resolves with its address when it listens. */
  async serve(...args: string[]): Promise<string> {
    const logPath = join(this.root, `serve-${this.#servers.size}.log`)
    const listen = ['--listen', '127.0.0.1:0', '--log-format', 'json']
    const child = Bun.spawn(this.#command(['serve', ...listen, ...args]), {
      stdin: 'ignore',
      stdout: 'ignore',
      stderr: Bun.file(logPath),
    })
    this.#servers.add(child)
    return until(() => {
      const hasExited = child.exitCode !== null
      const log = existsSync(logPath) ? readFileSync(logPath, 'utf8') : ''
      const url = /"url":"(http[^"]+)"/.exec(log)?.[1]
      if (url !== undefined || !hasExited) return url
      throw new Error(`the server exited with ${child.exitCode}:\n${log}`)
    }, 'the server listens')
  }

  [Symbol.dispose](): void {
    for (const server of this.#servers) server.kill('SIGKILL')
    rmSync(this.root, { recursive: true, force: true })
  }
}

export function libraryNames(): string[] {
  return librariesOf(binary).map(path => basename(path))
}
