import { Command, type HelpContext } from 'commander'
import { exitCodesHelp } from '../base/cli-error.ts'
import { type ContextFlags, localContext, selectServer } from '../config/client/contexts.ts'
import type { ClientConfig } from '../config/config.ts'
import { FndClient, type ReceivedNotice } from './client.ts'
import { isInteractive } from './consent/confirm.ts'
import { RestartPrompt } from './consent/database-restarts.ts'
import { DiscardPrompt } from './consent/discards.ts'
import {
  commandSummary,
  type Example,
  examplesText,
  helpFormOf,
  programListing,
  programSummary,
} from './help/text.ts'
import type { Machine } from './machine.ts'
import type { Terminal } from './terminal.ts'

/** The arguments, environment and terminal of the process, supplied by `main.ts`. */
export interface Host {
  readonly argv: readonly string[]
  readonly env: Readonly<Record<string, string | undefined>>
  readonly terminal: Terminal
  /** Absent in a client build. */
  readonly machine?: Machine<CliCommand, Session>
}

export interface GlobalOptions extends ContextFlags {
  /** False skips the wait for rollouts. Other commands give the flag other values. */
  readonly wait?: unknown
  readonly check?: unknown
  readonly json?: boolean
  /** A restart with `--stop-first` promises only that the old instances stop. */
  readonly stopFirst?: boolean
  readonly yes?: boolean
  readonly watch?: boolean
  /** Set by `fnd dev`, to which no public host name leads. */
  readonly isDev?: boolean
}

/** The state of one command: its client, terminal and output format. */
export class Session {
  readonly host: Host
  readonly terminal: Terminal
  readonly isJson: boolean
  readonly flags: GlobalOptions
  readonly discards: DiscardPrompt
  readonly #restarts: RestartPrompt
  #client: FndClient | undefined
  readonly #warned = new Set<string>()
  /** The missing nodes of the last warning. */
  #missing = ''

  constructor(host: Host, flags: GlobalOptions) {
    this.host = host
    this.terminal = host.terminal
    this.flags = flags
    this.isJson = flags.json === true
    this.discards = new DiscardPrompt(host.terminal, flags)
    this.#restarts = new RestartPrompt(host.terminal)
  }

  /** Returns a copy of this session that talks to another server. */
  at(url: string, token: string): Session {
    return new Session(this.host, { ...this.flags, url, token, context: localContext })
  }

  /** The server that the flags, the variables and the contexts select. */
  get config(): ClientConfig {
    return selectServer(this.flags, this.host.env)
  }

  /** The name of the context in use, if the command line itself names no server. */
  get ambientContext(): string | undefined {
    const { context } = this.config
    return this.flags.context !== undefined || context?.isImplied ? undefined : context?.name
  }

  get client(): FndClient {
    this.#client ??= this.#connect()
    return this.#client
  }

  /** Prints a command's result: `value` with `--json`, otherwise `text`. */
  async print(value: unknown, text: () => string): Promise<void> {
    await this.terminal.line(this.isJson ? JSON.stringify(value, null, 2) : text())
  }

  /** Leaves out the warnings that the user has already confirmed. */
  showNotice({ code, message }: ReceivedNotice): void {
    if (code === 'database-restarts' && !this.flags.watch) this.#restarts.show(message)
    else if (code === 'setting-inherited') this.noteOnce(message)
    else
      for (const line of this.discards.withoutShown(message.split('\n'))) this.terminal.note(line)
  }

  #warnOnce(subject: string, text: string): void {
    this.noteOnce(`warning: ${text}`, subject)
  }

  /** Prints a line that several steps of one command may come across. */
  noteOnce(line: string, subject = line): void {
    if (!this.#warned.has(subject)) this.terminal.note(line)
    this.#warned.add(subject)
  }

  #connect(): FndClient {
    const { config, flags } = this
    // A restart destroys nothing, so a script need not confirm it.
    const asksOfRestarts = isInteractive(this.terminal) && !flags.yes && !flags.watch
    return new FndClient(config, this.host.machine, {
      changing: context => this.terminal.note(`using context ${context} (${config.url})`),
      notice: notice => this.showNotice(notice),
      ...(this.discards.asks && { discarding: warnings => this.discards.confirm(warnings) }),
      ...(asksOfRestarts && { restarting: notes => this.#restarts.confirm(notes) }),
      stale: reason =>
        this.#warnOnce('stale', `${reason}; showing possibly stale data from ${config.url}`),
      missing: nodes => {
        if (nodes === this.#missing) return
        this.#missing = nodes
        const them = nodes.includes(',') ? `nodes ${nodes}` : `node ${nodes}`
        this.terminal.note(`warning: ${them} did not respond; the result is incomplete`)
      },
      damaged: () =>
        this.#warnOnce(
          'damage',
          'the server has damaged data, which lists leave out; see fnd status',
        ),
    })
  }
}

/** A command that runs in a session. Its subcommands are of this class too. */
export class CliCommand extends Command {
  readonly host: Host
  readonly #examples: Example[] = []
  #commonOptions: readonly string[] | undefined
  #isSuperseded = false

  constructor(host: Host, name?: string) {
    super(name)
    this.host = host
  }

  override createCommand(name?: string): CliCommand {
    return new CliCommand(this.host, name)
  }

  /** Sets the action, which receives a session before its own arguments. */
  run<A extends unknown[]>(action: (session: Session, ...args: A) => Promise<void>): this {
    return this.action(async (...args) => {
      const session = new Session(this.host, this.optsWithGlobals<GlobalOptions>())
      // Commander passes the options and the command itself as the last two arguments.
      await action(session, ...(args.slice(0, -1) as A))
    })
  }

  /** Adds a command line to the examples in the help. */
  example(line: string, comment: string): this {
    this.#examples.push({ line, comment })
    return this
  }

  get examples(): readonly Example[] {
    return this.#examples
  }

  /** Limits the short help to these options. */
  commonOptions(...flags: string[]): this {
    this.#commonOptions = flags
    return this
  }

  /** Leaves a command that has a newer name out of the short help. */
  superseded(): this {
    this.#isSuperseded = true
    return this
  }

  override helpInformation(context?: HelpContext): string {
    const form = helpFormOf(this.host.argv, this.host.terminal.isOutTty)
    const help = this.createHelp()
    help.helpWidth = this.configureOutput().getOutHelpWidth?.() || 80
    if (this.parent === null && form === 'short') {
      const isCurrent = (one: Command) => !(#isSuperseded in one && one.#isSuperseded)
      return programSummary(this, help, help.visibleCommands(this).filter(isCurrent))
    }
    if (this.#commonOptions !== undefined && form !== 'full') {
      const content = { common: this.#commonOptions, examples: this.#examples }
      return commandSummary(this, help, content, form)
    }
    const examples = examplesText(this.#examples)
    if (this.parent !== null) return super.helpInformation(context) + examples
    return `${programListing(this, help)}${examples}\n${exitCodesHelp}\n`
  }
}
