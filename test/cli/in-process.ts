/**
 * Runs the command line in the test's process, for tests of rules, usage errors and wording.
 * Standard input, terminals, signals, the output of build tools, and commands that start a server
 * need the compiled binary.
 */
import { tmpdir } from 'node:os'
import { Writable } from 'node:stream'
import { linux } from '../../src/cli/local/linux.ts'
import { runCli } from '../../src/cli/program.ts'
import { Terminal } from '../../src/cli/terminal.ts'

export interface InProcessOptions {
  readonly server?: { readonly url: string; readonly token: string }
  readonly env?: Readonly<Record<string, string>>
  readonly cwd?: string
}

class Recorder extends Writable {
  readonly #chunks: Buffer[] = []

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.#chunks.push(Buffer.from(chunk))
    done()
  }

  get text(): string {
    return Buffer.concat(this.#chunks).toString()
  }
}

let isRunning = false

/** Changes the directory. Disposal undoes that, and removes the command's signal listeners. */
function enter(dir: string): Disposable {
  if (isRunning) throw new Error('commands share the working directory, so run one at a time')
  const cwd = process.cwd()
  const umask = process.umask()
  const signals = ['SIGINT', 'SIGTERM'] as const
  const earlier = new Set(signals.flatMap(signal => process.listeners(signal)))
  process.chdir(dir)
  isRunning = true
  return {
    [Symbol.dispose]() {
      isRunning = false
      process.chdir(cwd)
      process.umask(umask)
      for (const signal of signals) {
        const added = process.listeners(signal).filter(listener => !earlier.has(listener))
        for (const listener of added) process.off(signal, listener)
      }
    },
  }
}

export async function runInProcess(argv: readonly string[], options: InProcessOptions = {}) {
  const { server, cwd = tmpdir() } = options
  const env = {
    PATH: process.env.PATH ?? '',
    HOME: '/nonexistent',
    ...(server && { FND_URL: server.url, FND_TOKEN: server.token }),
    ...options.env,
  }
  const [stdout, stderr] = [new Recorder(), new Recorder()]
  const terminal = new Terminal({ stdout, stderr }, false)
  using _entered = enter(cwd)
  const exitCode = await runCli({ argv, env, terminal, machine: linux })
  return { exitCode, stdout: stdout.text, stderr: stderr.text }
}
