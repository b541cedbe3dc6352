import { randomBytes } from 'node:crypto'
import { InvalidArgumentError, Option } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import { type Address, isHostPort, isLoopback, parseListen } from '../../base/parse/address.ts'
import { parseDuration } from '../../base/parse/duration.ts'
import type { LbOptions } from '../../compat/fnlb/server.ts'
import { configOf } from '../../config/client/contexts.ts'
import { readConfig } from '../../config/config.ts'
import { wholeNumber } from '../flags/options.ts'
import { onHangUp, stopOnSignals } from '../server/serve.ts'
import type { CliCommand, Host } from '../session.ts'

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

export function addLb(program: CliCommand): void {
  const { host } = program
  const command = program
    .command('lb')
    .commonOptions('--nodes', '--listen', '--mgmt-listen', '--hc-path')
    .description('run a standalone load balancer that replaces fnlb')
    .option(
      '--nodes <host:port,...>',
      'Fn, IronFunctions or fnd servers; repeatable, and more can be added at /1/lb/nodes',
      nodeList,
    )
    .option('--listen <host:port>', 'address to listen on', ':8081')
    .option('--mgmt-listen <host:port>', 'address for the management API /1/lb (default: --listen)')
    .option('--no-auth', 'require no token for /1/lb; only allowed on loopback')
    .option(
      '--hc-path <path>',
      'path that health checks request',
      matching(/^\/\S*$/, '/readyz'),
      '/version',
    )
    .option(
      '--hc-interval <duration>',
      'time between health checks, in seconds or with a unit',
      seconds(0.01),
      3,
    )
    .option(
      '--hc-timeout <duration>',
      'time limit of a health check, in seconds or with a unit',
      seconds(0.01),
      5,
    )
    .option(
      '--hc-unhealthy <count>',
      'failed checks until a server is unhealthy',
      wholeNumber(1),
      2,
    )
    .option('--hc-healthy <count>', 'passed checks until it is healthy again', wholeNumber(1), 1)
    .option(
      '--min-api-version <version>',
      'treat older servers as unhealthy',
      matching(/^\d+\.\d+\.\d+$/, '0.3.0'),
      '0.0.235',
    )
    .option(
      '--shutdown-timeout <duration>',
      'how long to wait for running calls when stopping; 0 means no limit',
      seconds(0),
      0,
    )
  const ignored = ignoredFlags.map(name => new Option(`--${name} <value>`).hideHelp())
  for (const option of ignored) command.addOption(option)
  command.action(() => {
    for (const option of ignored.filter(one => one.attributeName() in command.opts())) {
      host.terminal.note(`warning: ${option.long} of fnlb has no effect`)
    }
    return balance(host, command.optsWithGlobals<Flags>())
  })
  command
    .example('fnd lb --nodes a:8080,b:8080', 'listen on port 8081')
    .example('fnd lb --mgmt-listen 127.0.0.1:8082 --no-auth', 'manage it locally, without a token')
}

/** Accepts long flags with a single dash, as fnlb does. */
export function withGoFlags(argv: readonly string[]): string[] {
  const isFlag = (word: string, at: number) =>
    /^-[a-z][a-z-]+(=|$)/.test(word) && argv[at - 1] !== '--token'
  return argv.map((word, at) => (argv[0] === 'lb' && isFlag(word, at) ? `-${word}` : word))
}

async function balance(host: Host, flags: Flags): Promise<void> {
  const options = optionsOf(host, flags)
  const read = readConfig({}, host.env)
  if (!read.ok) throw new CliError('usage', read.errors.join('\n'))
  const [{ makeLogger }, { startLb }] = await Promise.all([
    import('../../base/log.ts'),
    import('../../compat/fnlb/server.ts'),
  ])
  const log = await makeLogger(read.config.log)
  for (const warning of read.config.warnings) log.warn(warning)
  // The handlers must be in place when it logs its address.
  const stop = async (): Promise<void> => (await starting).stop()
  onHangUp(host, () => log.info('ignored SIGHUP: there is nothing to reload'))
  stopOnSignals({ stop }, signal =>
    log.info({ signal }, 'stopping; a second signal stops immediately'),
  )
  process.once('SIGQUIT', () => void stop())
  const starting = startLb({ ...options, isProxy: read.config.proxies.isTrusted }, log)
  const lb = await starting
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
  const isSeparate =
    flags.mgmtListen !== undefined && (managed.port === 0 || !Bun.deepEquals(listen, managed))
  return {
    nodes: flags.nodes ?? [],
    listen,
    managementListen: isSeparate ? managed : undefined,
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
  const given = configOf(flags, host.env).token
  if (given !== undefined) return given
  const token = randomBytes(24).toString('hex')
  host.terminal.note(
    `FND_TOKEN is not set; until this process exits, the token for /1/lb is ${token}`,
  )
  return token
}

function listenOf(flag: string, text: string): Address {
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
    const ms = parseDuration(text)
    const value = ms === undefined ? Number(text) : ms / 1000
    if (value >= min && value <= 86_400) return value
    throw new InvalidArgumentError(`Expected a duration from ${min}s to 1d.`)
  }
}

function matching(form: RegExp, example: string): (text: string) => string {
  return text => {
    if (form.test(text)) return text
    throw new InvalidArgumentError(`Expected a value such as ${example}.`)
  }
}
