import type { Command } from 'commander'
import { CliError } from '../base/cli-error.ts'
import { readClientConfig } from '../config/config.ts'
import { FndClient } from './client.ts'
import type { Terminal } from './terminal.ts'

/** The arguments, environment and terminal of the process, supplied by `main.ts`. */
export interface Host {
  readonly argv: readonly string[]
  readonly env: Readonly<Record<string, string | undefined>>
  readonly terminal: Terminal
}

export interface GlobalOptions {
  readonly url?: string
  readonly token?: string
  readonly json?: boolean
}

/** The state of one command: its client, terminal and output format. */
export class Session {
  readonly host: Host
  readonly terminal: Terminal
  readonly isJson: boolean
  readonly #options: GlobalOptions
  #client: FndClient | undefined
  #hasWarnedOfStale = false
  /** The missing nodes of the last warning. */
  #missing = ''

  constructor(host: Host, options: GlobalOptions) {
    this.host = host
    this.terminal = host.terminal
    this.#options = options
    this.isJson = options.json === true
  }

  /** Returns a copy of this session that talks to another server. */
  at(url: string, token: string): Session {
    return new Session(this.host, { ...this.#options, url, token })
  }

  get client(): FndClient {
    this.#client ??= this.#connect()
    return this.#client
  }

  /** Prints a command's result: `value` with `--json`, otherwise `text`. */
  async print(value: unknown, text: () => string): Promise<void> {
    await this.terminal.line(this.isJson ? JSON.stringify(value, null, 2) : text())
  }

  #connect(): FndClient {
    const read = readClientConfig(this.#options, this.host.env)
    if (!read.ok) throw new CliError('usage', read.errors.join('\n'))
    return new FndClient(read.config, {
      stale: reason => {
        if (this.#hasWarnedOfStale) return
        this.#hasWarnedOfStale = true
        this.terminal.note(
          `warning: ${reason}; showing possibly stale data from ${read.config.url}`,
        )
      },
      missing: nodes => {
        if (nodes === this.#missing) return
        this.#missing = nodes
        const them = nodes.includes(',') ? `nodes ${nodes}` : `node ${nodes}`
        this.terminal.note(`warning: ${them} did not respond; the result is incomplete`)
      },
    })
  }
}

/** Wraps a command's action, which receives a session before its own arguments. */
export function withSession<A extends unknown[]>(
  host: Host,
  action: (session: Session, ...args: A) => Promise<void>,
): (...args: unknown[]) => Promise<void> {
  return async (...args) => {
    // Commander passes the options and the command itself as the last two arguments.
    const command = args.at(-1) as Command
    await action(
      new Session(host, command.optsWithGlobals<GlobalOptions>()),
      ...(args.slice(0, -1) as A),
    )
  }
}
