import { randomBytes } from 'node:crypto'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { isLoopback, parseListen, readClientConfig, readConfig } from '../config.ts'
import { isHostPort } from '../http/host-port.ts'
import type { LbOptions, Listen } from '../wiring/standalone-lb.ts'
import { CliError } from './failure.ts'
import { examples, wholeNumber } from './options.ts'
import { stopOnSignals } from './serve.ts'
import type { Host } from './session.ts'

interface Flags {
  readonly nodes?: readonly string[]
  readonly listen: string
  readonly mgmtListen?: string
  readonly token?: string
  readonly auth: boolean
  readonly hcPath: string
  readonly hcInterval: number
  readonly hcTimeout: number
  readonly hcHealthy: number
  readonly hcUnhealthy: number
  readonly minApiVersion: string
  readonly shutdownTimeout: number
}

const ignoredFlags = ['db', 'zipkin', 'namespace', 'label-selector', 'target-port']

export function addLb(program: Command, host: Host): void {
  const command = program
    .command('lb')
    .description('balance calls over Fn, IronFunctions or fnd servers, as fnlb does')
    .option('--nodes <host:port,...>', 'the servers; more can be added at /1/lb/nodes', nodeList)
    .option('--listen <host:port>', 'where to listen', ':8081')
    .option('--mgmt-listen <host:port>', 'serve /1/lb there instead')
    .option('--no-auth', 'no token for /1/lb; allowed on loopback only')
    .option(
      '--hc-path <path>',
      'what health checks ask for',
      like(/^\/\S*$/, '/readyz'),
      '/version',
    )
    .option('--hc-interval <seconds>', 'time between health checks', seconds(0.01), 3)
    .option('--hc-timeout <seconds>', 'time limit of a health check', seconds(0.01), 5)
    .option('--hc-unhealthy <count>', 'failed checks that take a server out', wholeNumber(1), 2)
    .option('--hc-healthy <count>', 'passed checks that bring it back', wholeNumber(1), 1)
    .option(
      '--min-api-version <version>',
      'older servers are unhealthy',
      like(/^\d+\.\d+\.\d+$/, '0.3.0'),
      '0.0.235',
    )
    .option('--shutdown-timeout <seconds>', 'wait for calls at a stop; 0: no limit', seconds(0), 0)
  const ignored = ignoredFlags.map(name => new Option(`--${name} <value>`).hideHelp())
  for (const option of ignored) command.addOption(option)
  command.action(() => {
    for (const option of ignored.filter(one => one.attributeName() in command.opts())) {
      host.terminal.note(`warning: ${option.long} of fnlb has no effect`)
    }
    return balance(host, command.optsWithGlobals<Flags>())
  })
  examples(command, [
    ['fnd lb --nodes a:8080,b:8080', 'listen on port 8081'],
    ['fnd lb --mgmt-listen 127.0.0.1:8082 --no-auth', 'manage it locally, without a token'],
  ])
}

/** fnlb is a Go program, whose long flags may have a single dash. */
export function withGoFlags(argv: readonly string[]): string[] {
  const isFlag = (word: string, at: number) =>
    /^-[a-z][a-z-]+(=|$)/.test(word) && argv[at - 1] !== '--token'
  return argv.map((word, at) => (argv[0] === 'lb' && isFlag(word, at) ? `-${word}` : word))
}

async function balance(host: Host, flags: Flags): Promise<void> {
  const options = optionsOf(host, flags)
  const read = readConfig({}, host.env)
  if (!read.ok) throw new CliError('usage', read.faults.join('\n'))
  const [{ makeLogger }, { startLb }] = await Promise.all([
    import('../log.ts'),
    import('../wiring/standalone-lb.ts'),
  ])
  const log = await makeLogger(read.config.log)
  const lb = await startLb(options, log)
  stopOnSignals(lb, signal => log.info({ signal }, 'stopping; a second signal stops at once'))
  process.once('SIGQUIT', () => void lb.stop())
  await lb.closed
}

function optionsOf(host: Host, flags: Flags): LbOptions {
  const listen = listenOf('--listen', flags.listen)
  const managed = listenOf('--mgmt-listen', flags.mgmtListen ?? flags.listen)
  if (!flags.auth && !isLoopback(managed.host)) {
    throw new CliError('usage', '--no-auth is allowed on loopback only', {
      hint: 'add --mgmt-listen 127.0.0.1:8082',
    })
  }
  const isApart =
    flags.mgmtListen !== undefined && (managed.port === 0 || !Bun.deepEquals(listen, managed))
  return {
    nodes: flags.nodes ?? [],
    listen,
    managementListen: isApart ? managed : undefined,
    token: flags.auth ? tokenOf(host, flags) : undefined,
    health: {
      path: flags.hcPath,
      intervalMs: flags.hcInterval * 1000,
      timeoutMs: Math.round(flags.hcTimeout * 1000),
      healthy: flags.hcHealthy,
      unhealthy: flags.hcUnhealthy,
      versionMin: flags.minApiVersion,
    },
    drainMs: flags.shutdownTimeout * 1000,
  }
}

function tokenOf(host: Host, flags: Flags): string {
  const read = readClientConfig(flags, host.env)
  if (!read.ok) throw new CliError('usage', read.faults.join('\n'))
  if (read.config.token !== undefined) return read.config.token
  const token = randomBytes(24).toString('hex')
  host.terminal.note(`FND_TOKEN is not set; until this process ends, /1/lb takes ${token}`)
  return token
}

function listenOf(flag: string, text: string): Listen {
  const listen = parseListen(text)
  if (listen === undefined) throw new CliError('usage', `${flag}: "${text}" is not host:port`)
  return listen
}

function nodeList(text: string, before: readonly string[] = []): string[] {
  const nodes = text.split(/[\s,]+/).filter(node => node !== '')
  const bad = nodes.find(node => !isHostPort(node))
  if (bad !== undefined) throw new InvalidArgumentError(`"${bad}" is not host:port.`)
  return [...before, ...nodes]
}

function seconds(min: number): (text: string) => number {
  return text => {
    if (Number(text) >= min && Number(text) <= 86_400) return Number(text)
    throw new InvalidArgumentError(`write seconds from ${min} to 86400.`)
  }
}

function like(form: RegExp, example: string): (text: string) => string {
  return text => {
    if (form.test(text)) return text
    throw new InvalidArgumentError(`write it like ${example}.`)
  }
}
