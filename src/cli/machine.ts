/**
 * What the command line can do only on Linux: run a server, and find one that runs. `main.ts`
 * supplies it from `local/`. The client builds have none, so that they contain none of that code.
 */
import type { Command } from 'commander'
import { CliError } from '../base/cli-error.ts'
import type { ClientConfig } from '../config/config.ts'
import type { Check } from '../health/checks.ts'
import type { LocalTrust } from '../tls/local-trust.ts'
import { unknownCommand } from './help/unknown-command.ts'

const onServer = 'run it on a Linux machine; to use a server from here, run: fnd login <url>'
const instead =
  'run it in WSL 2, a Linux container or a virtual machine; ' +
  'or redeploy to a test server on every save: fnd deploy --watch --context <name>'

/** The commands that need the server's code, and what to do without it. */
const serverCommands = {
  serve: onServer,
  service: onServer,
  lb: onServer,
  restore: "run it on the server's machine",
  recover: "run it on the server's machine",
  run: instead,
  dev: instead,
} as const

export type ServerCommand = keyof typeof serverCommands

export interface LocalServers {
  /** Adds the address and the token of a server on this machine, where none are given. */
  locate(config: ClientConfig): ClientConfig
  /** How to trust `url`, if a server on this machine serves it with TLS. */
  trust(config: ClientConfig, url: string): LocalTrust | undefined
  /** What to do if no token was found. */
  tokenHint(config: ClientConfig): string | undefined
  /** Adds what is known of this machine's servers to the hint for an unreachable one. */
  unreachableHint(config: ClientConfig, hint: string): string
}

export interface Machine<Program, Session> extends LocalServers {
  readonly commands: Readonly<Record<ServerCommand, (program: Program) => void>>
  /** Checks the raw arguments, and returns those to parse. */
  readArguments(argv: readonly string[]): readonly string[]
  /** The checks of `fnd doctor` that need no server. */
  check(session: Session): Promise<Check[]>
}

/** Stands in for a command that a client build lacks. */
export function addUnavailable(program: Command, name: ServerCommand): void {
  program
    .command(name, { isDefault: name === 'serve' })
    .description('needs the Linux build')
    .argument('[words...]')
    .usage('[options]')
    .allowUnknownOption()
    .action(([word]: string[]) => {
      if (name === 'serve' && word?.startsWith('-') === false) throw unknownCommand(program, word)
      const message = `fnd ${name} needs the server, which runs only on Linux; this build is a client`
      throw new CliError('usage', message, { hint: serverCommands[name] })
    })
}

export function isServerCommand(name: string): boolean {
  return Object.hasOwn(serverCommands, name)
}
