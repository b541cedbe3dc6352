/** A user's directory, in which the compiled command line runs against a server. */

import { join } from 'node:path'
import { bareEnv, type CliOptions } from '../cli/run-cli.ts'
import { binary, type Fnd } from '../e2e/fnd.ts'
import { shared } from '../shared.ts'
import { until } from '../until.ts'
import { BaseWorkspace, type Files } from './base-workspace.ts'

export class Workspace extends BaseWorkspace<CliOptions> {
  readonly #server: Fnd

  constructor(server: Fnd, files: Files = {}) {
    super(files)
    this.#server = server
  }

  async run(line: string, options: CliOptions = {}) {
    const child = Bun.spawn([this.#server.client, ...line.split(' ')], {
      cwd: this.dir,
      env: { ...bareEnv({ server: this.#server, ...options }), HOME: join(this.dir, '.home') },
      stdin: new Blob([options.stdin ?? '']),
      stderr: 'pipe',
    })
    const [stdout, stderr, code] = await Promise.all([
      child.stdout.text(),
      child.stderr.text(),
      child.exited,
    ])
    return { stdout, stderr, code }
  }

  /** Starts a command whose messages the test reads, or that it interrupts, while it runs. */
  start(line: string, { program = binary, ...options }: CliOptions & { program?: string } = {}) {
    const child = Bun.spawn([program, ...line.split(' ')], {
      cwd: this.dir,
      env: { ...bareEnv({ server: this.#server, ...options }), HOME: join(this.dir, '.home') },
      stdout: 'ignore',
      stderr: 'pipe',
    })
    let stderr = ''
    const readAll = async () => {
      for await (const chunk of child.stderr) stderr += Buffer.from(chunk)
      await child.exited
      return `${child.signalCode ?? child.exitCode} ${stderr}`
    }
    const ended = readAll()
    return {
      /** The signal or the exit code, and the messages. */
      ended,
      prints: (text: string) =>
        until(() => stderr.includes(text), `${line} prints ${text}`, 60_000),
      interrupt(signal: NodeJS.Signals = 'SIGINT') {
        child.kill(signal)
        return ended
      },
    }
  }

  /** Calls a function by its id, with the admin token. Returns what `get` does. */
  invoke(url: string): Promise<string> {
    return this.get(url, { method: 'POST', headers: { 'fnd-invoke-key': this.#server.token } })
  }

  /** Returns the body of a successful response, or else the status. */
  async get(url: string, init?: RequestInit): Promise<string> {
    const response = await fetch(new URL(url, this.#server.url), init)
    const text = await response.text()
    return response.ok ? text : String(response.status)
  }
}

/** A workspace for all tests of the file. */
export function sharedWorkspace(server: Fnd, files: Files = {}): Workspace {
  return shared(new Workspace(server, files))
}

/** Returns the source of a function that responds with a word and some environment variables. */
export function respondsWith(word: string, ...names: string[]): string {
  const values = names.map(name => `String(process.env.${name})`)
  return `export default () => ['${word}', ${values}].join(' ')`
}

/** Encodes text as Notepad and PowerShell save it. */
export function utf16(text: string): Uint8Array {
  return Buffer.from(`\ufeff${text.replaceAll('\n', '\r\n')}`, 'utf16le')
}
