/**
 * The command line. Each command is defined in its own file, and listed here under its heading in
 * the help. `runCli` defines only the command that the arguments name, where it can, and runs it.
 *
 * Most commands are clients of the admin API. Those that act on this machine, such as `serve`, come
 * from `host.machine`, which the client builds lack. A command fails by throwing, and `report`
 * turns an expected error into its message and exit code. Any other error is a bug.
 */

import { type Command, CommanderError, Help, type Option } from 'commander'
import { CliError, CommandExit, exitCodes } from '../base/cli-error.ts'
import { FndError, StartError } from '../base/errors.ts'
import { commit, version } from '../base/version.ts'
import { localContext } from '../config/client/contexts.ts'
import { defaultOf } from '../config/variables.ts'
import { addAudit } from './access/audit.ts'
import { addRotate } from './access/rotate.ts'
import { addTokens } from './access/tokens.ts'
import { addWhoami } from './access/whoami.ts'
import { addApps } from './apps/apps.ts'
import { addConfig } from './apps/config.ts'
import { addEnter, addExec } from './apps/exec/command.ts'
import { addFns } from './apps/fns.ts'
import { addRedis } from './apps/redis.ts'
import { addRegistries } from './apps/registries.ts'
import { addSecrets } from './apps/secrets.ts'
import { addTriggers } from './apps/triggers.ts'
import { addVolumes } from './apps/volumes/command.ts'
import { addBackup } from './backup/backup.ts'
import { addOffsite } from './backup/offsite.ts'
import { addCall } from './calls/call.ts'
import { addCalls } from './calls/calls.ts'
import { addTop } from './calls/history/top.ts'
import { addLogs } from './calls/logs.ts'
import { addSchedules } from './calls/schedules.ts'
import { addConsole } from './cluster/console.ts'
import { addJoinTokens } from './cluster/join-tokens.ts'
import { addLeave } from './cluster/leave.ts'
import { addNodes } from './cluster/nodes.ts'
import { addRoute } from './cluster/route.ts'
import { addStatus } from './cluster/status.ts'
import { addWebhook } from './cluster/webhook.ts'
import { isComposeFile } from './compose/find.ts'
import { addAbort } from './deploy/commands/abort.ts'
import { addDeploy, addDiff } from './deploy/commands/deploy.ts'
import { addExport } from './deploy/commands/export.ts'
import { addRestart } from './deploy/commands/restart.ts'
import { addStart, addStop } from './deploy/commands/stop.ts'
import { addVersions } from './deploy/commands/versions.ts'
import { addContexts } from './develop/contexts/command.ts'
import { addInit } from './develop/init/command.ts'
import { flagWarnings } from './flags/function-options.ts'
import { warnOfRepeats } from './flags/repeated-flags.ts'
import { addHelp } from './help/command.ts'
import { usagePointerFor } from './help/foreign-commands.ts'
import {
  checkFirstWord,
  explainUnknownArgument,
  explainUnknownCommands,
} from './help/unknown-command.ts'
import { addUnavailable, isServerCommand, type ServerCommand } from './machine.ts'
import { addImport } from './migrate/import/command.ts'
import { addCompletion } from './other/completion.ts'
import { addVersion } from './other/version.ts'
import { addCerts } from './server/certs.ts'
import { addDoctor } from './server/doctor.ts'
import { CliCommand, type GlobalOptions, type Host, Session } from './session.ts'
import { isBrokenPipe } from './terminal.ts'

export function makeProgram(host: Host, addCommands: AddCommand = addAllCommands): Command {
  const program = new CliCommand(host, 'fnd')
    .description(
      host.machine === undefined
        ? 'The client of fnd, which runs web apps and functions. The server runs on Linux.'
        : 'Runs your web apps and functions. Without a command, it starts a server.',
    )
    .usage('[command] [options]')
    .option('--url <url>', `server URL (env: FND_URL, default: ${defaultOf('FND_URL')})`)
    .option('--token <token>', 'access token (env: FND_TOKEN, default: that of your local server)')
    .option(
      '--context <name>',
      'server from fnd login (env: FND_CONTEXT, default: the current one)',
    )
    .option('--json', 'print JSON; streams print one document per line')
    .version(`fnd ${version} (${commit})`, '-V, --version', 'print the version and commit')
    .helpOption('-h, --help', 'show help and examples')
    .configureHelp({
      showGlobalOptions: true,
      subcommandTerm,
      optionDescription,
    })
    .configureOutput({
      writeOut: text => host.terminal.outputs.stdout.write(text),
      getOutHelpWidth: () => host.terminal.outputs.stdout.columns ?? 80,
      writeErr: text => host.terminal.note(text.trimEnd()),
      outputError: (given, write) => {
        // Commander lists excess arguments, but one of them may be a token or a password.
        const text = given.replace(/(too many arguments.*? but got \d+): .*/s, '$1.\n')
        const complaint = text.trim().replace(/^error: /, '')
        const hint = usagePointerFor(program.args[0] ?? '', complaint)
        const failure = new CliError('usage', complaint, hint === undefined ? {} : { hint })
        write(isJson(host) || hint ? failure.lines(isJson(host)).join('\n') : text)
      },
    })
    .showSuggestionAfterError()
    .exitOverride()
    .hook('preAction', (_, command) => {
      checkContextUse(command)
      // The reader of Compose files parses their env files itself.
      if (['deploy', 'diff', 'dev'].includes(command.name()) && isComposeFile(command.args[0]))
        return
      for (const warning of flagWarnings(command.opts())) host.terminal.note(warning)
    })
  addCommands(program)
  for (const command of program.commands) explainUnknownCommands(command)
  warnOfRepeats(program, text => host.terminal.note(text))
  if (host.machine === undefined)
    program.example('fnd login https://fn.example.com', 'choose a server')
  else program.example('fnd', 'start a server on port 8080')
  program
    .example('fnd deploy hello.ts', 'deploy a function to it')
    .example('fnd call default/hello -d \'{"name":"Ada"}\'', 'call the function')
    .example('fnd logs -f default/hello', 'follow its output')
  return program
}

type AddCommand = (program: CliCommand) => void

function local(name: ServerCommand): AddCommand {
  return program =>
    program.host.machine === undefined
      ? addUnavailable(program, name)
      : program.host.machine.commands[name](program)
}

/** The commands under their headings in the help. One function may add several of them. */
const commandGroups: Readonly<Record<string, Readonly<Record<string, AddCommand>>>> = {
  'Start here:': {
    init: addInit,
    dev: local('dev'),
    deploy: addDeploy,
    logs: addLogs,
    console: addConsole,
  },
  'Calls:': {
    call: addCall,
    calls: addCalls,
    schedules: addSchedules,
    top: addTop,
    run: local('run'),
    exec: addExec,
    enter: addEnter,
  },
  'Deploys:': {
    diff: addDiff,
    versions: addVersions,
    rollback: addVersions,
    traffic: addVersions,
    restart: addRestart,
    abort: addAbort,
    stop: addStop,
    start: addStart,
    export: addExport,
  },
  'Apps:': {
    apps: addApps,
    fns: addFns,
    triggers: addTriggers,
    config: addConfig,
    secrets: addSecrets,
    redis: addRedis,
    volumes: addVolumes,
    registries: addRegistries,
  },
  'Access:': {
    login: addContexts,
    logout: addContexts,
    context: addContexts,
    whoami: addWhoami,
    tokens: addTokens,
    audit: addAudit,
    rotate: addRotate,
  },
  'Server:': {
    serve: local('serve'),
    service: local('service'),
    doctor: addDoctor,
    certs: addCerts,
  },
  'Cluster:': {
    status: addStatus,
    webhook: addWebhook,
    nodes: addNodes,
    'join-tokens': addJoinTokens,
    token: addJoinTokens,
    leave: addLeave,
    route: addRoute,
  },
  'Backups:': {
    backup: addBackup,
    offsite: addOffsite,
    restore: local('restore'),
    recover: local('recover'),
  },
  'From Fn:': { import: addImport, lb: local('lb') },
  'Other:': { version: addVersion, completion: addCompletion, help: addHelp },
}

/** These commands read the names or options of others. */
const dependentCommands = ['serve', 'service', 'completion', 'help']

/** Finds the only command that a line needs. Defining all would double the time of a short run. */
function onlyCommandOf([first = 'serve', ...rest]: readonly string[]): AddCommand | undefined {
  // Any other word may be a mistyped command, whose error suggests the right one.
  const isFlagOrValue = (word: string, at: number) =>
    word.startsWith('--') || rest[at - 1]?.startsWith('--')
  if (first === 'serve' && rest.every(isFlagOrValue)) return local('serve')
  if (dependentCommands.includes(first)) return undefined
  return Object.values(commandGroups).find(group => Object.hasOwn(group, first))?.[first]
}

function addAllCommands(program: CliCommand): void {
  for (const [heading, group] of Object.entries(commandGroups)) {
    program.commandsGroup(heading)
    for (const add of new Set(Object.values(group))) add(program)
  }
}

/** `fnd restore --context prod` must not seem to have acted on that server. */
function checkContextUse(command: Command): void {
  const top = command.parent?.parent ? command.parent : command
  const { context = localContext } = command.optsWithGlobals<GlobalOptions>()
  if (context === localContext || !isServerCommand(top.name())) return
  // One app is restored through the API of a running cluster.
  if (top.name() === 'restore' && command.opts().app !== undefined) return
  throw new CliError('usage', `fnd ${top.name()} acts on this machine, and takes no --context`)
}

/** The top-level list shows names only, which leaves room for the descriptions. */
function subcommandTerm(command: Command): string {
  if (!command.parent?.parent) return command.name()
  return `${command.name()} ${command.usage().replace('[options]', '').trim()}`.trim()
}

/** Merges the choices that Commander appends into the description's own parentheses. */
function optionDescription(this: Help, option: Option): string {
  return Help.prototype.optionDescription.call(this, option).replace(') (choices:', '; choices:')
}

/** Reads the raw arguments, because usage errors occur before Commander has parsed them. */
function isJson(host: Host): boolean {
  return host.argv.includes('--json')
}

/** Runs one command line and returns its exit code. */
export async function runCli(host: Host): Promise<number> {
  const program = makeProgram(host, onlyCommandOf(host.argv))
  try {
    const argv = host.machine?.readArguments(host.argv) ?? host.argv
    checkFirstWord(program, argv)
    await program.parseAsync(argv, { from: 'user' })
    return exitCodes.ok
  } catch (error) {
    if (error instanceof CommanderError) {
      // `--help` and `--version` throw too. Commander has already printed the message.
      return error.exitCode === 0 ? exitCodes.ok : exitCodes.usage
    }
    if (isBrokenPipe(error)) return exitCodes.ok
    if (error instanceof CliError && error.failedFn !== undefined) {
      const { withDownDatabases } = await import('./outcome/down-databases.ts')
      const { client } = new Session(host, program.opts<GlobalOptions>())
      return report(host, await withDownDatabases(client, error))
    }
    return report(host, explainUnknownArgument(program, error))
  }
}

function report(host: Host, error: unknown): number {
  if (error instanceof CommandExit) {
    if (error.message !== '') host.terminal.note(error.message)
    return error.code
  }
  const failure = error instanceof CliError ? error : cliErrorFrom(error)
  if (failure === undefined) throw error
  for (const line of withServerFlag(failure, host.argv).lines(isJson(host)))
    host.terminal.note(line)
  return exitCodes[failure.reason]
}

/** Pasted as it is, a hint's command would change an app of the same name on another server. */
function withServerFlag(error: CliError, argv: readonly string[]): CliError {
  const flag = ['--context', '--url'].find(one => argv.some(word => word.split('=')[0] === one))
  const isRemote = error.reason === 'failed' || error.reason === 'not-found'
  const hasCommand = /(?::|with) fnd (?!login|context|help)[a-z]/.test(error.hint ?? '')
  if (flag === undefined || !isRemote || !hasCommand) return error
  return error.with({ hint: `${error.hint}\n  give that command the same ${flag}` })
}

/** Converts operational errors of the server code or the OS. Any other error is a bug. */
function cliErrorFrom(error: unknown): CliError | undefined {
  if (error instanceof FndError || error instanceof StartError) {
    return new CliError('failed', error.message, { cause: error })
  }
  if (error instanceof Error && 'code' in error && 'syscall' in error) {
    return new CliError('failed', error.message, { cause: error })
  }
  if (Object(error).code === 'ECONNRESET') {
    const hint = 'check the network and the server, and run the command again'
    return new CliError('failed', 'the connection ended during the response', {
      hint,
      cause: error,
    })
  }
  return undefined
}
