import { isatty } from 'node:tty'
import { CliError } from '../../base/cli-error.ts'
import { hasFaultListener, reportFault } from '../../base/faults.ts'
import { resumeJit } from '../../base/jit.ts'
import type { Logger } from '../../base/log.ts'
import { type Config, type ConfigFlags, readConfig } from '../../config/config.ts'
import { readService, type ServiceConfig } from '../../config/service.ts'
import { containerSettingsOf, isUpgradeAnnounced } from '../../config/upgrade.ts'
import { defaultOf } from '../../config/variables.ts'
import type { DescriptorStore } from '../../exec/service/crash-files.ts'
import type { Listen } from '../../node/listener.ts'
import type { FndNode } from '../../node/node.ts'
import type { Systemd } from '../../systemd/systemd.ts'
import { joinValues } from '../flags/options.ts'
import { unknownCommand } from '../help/unknown-command.ts'
import type { CliCommand, Host } from '../session.ts'
import { makeReload, makeReread, type Reread } from './reload.ts'

/** Each description names its environment variable, which `fnd service install` reads from it. */
const serveOptions = [
  [
    '--listen <host:port>',
    `address for HTTP (env: FND_LISTEN, default: ${defaultOf('FND_LISTEN')})`,
  ],
  [
    '--admin-listen <host:port>',
    'separate address for the admin API, metrics and the console (env: FND_ADMIN_LISTEN)',
  ],
  ['--data <dir>', `data directory (env: FND_DATA, default: ${defaultOf('FND_DATA')})`],
  [
    '--acme <hosts>',
    "serve HTTPS on port 443 with Let's Encrypt certificates for these hosts; repeatable (env: FND_ACME)",
  ],
  [
    '--tls-cert <file>',
    'serve HTTPS with this certificate chain; repeatable (env: FND_TLS_CERT_FILE)',
  ],
  [
    '--tls-key <file>',
    'private key; repeatable (env: FND_TLS_KEY_FILE, default: the certificate file)',
  ],
  [
    '--redirect-listen <host:port>',
    'address on which HTTP is redirected to HTTPS (env: FND_REDIRECT_LISTEN, default: port 80 with --acme)',
  ],
  ['--join <host:port>', 'join the cluster of the node at this peer address (env: FND_JOIN)'],
  [
    '--join-token <token>',
    'token from `fnd join-tokens create` on that cluster (env: FND_JOIN_TOKEN)',
  ],
  [
    '--peer-listen <host:port>',
    'address for traffic between nodes (env: FND_PEER_LISTEN, default: the HTTP port + 1)',
  ],
  [
    '--advertise <host>',
    'address at which other nodes reach this one (env: FND_ADVERTISE, default: detected)',
  ],
  ['--name <name>', 'display name of this node (env: FND_NAME, default: the host name)'],
  [
    '--virtual-ip <address/prefix>',
    'IP address that the cluster assigns to one ready node; repeatable (env: FND_VIRTUAL_IP)',
  ],
  [
    '--virtual-ip-interface <name>',
    'interface for the virtual IP (env: FND_VIRTUAL_IP_INTERFACE, default: the one on its subnet)',
  ],
  [
    '--virtual-ip-command <command>',
    'move the virtual IP by running this command (env: FND_VIRTUAL_IP_COMMAND)',
  ],
  ['--no-auth', 'require no admin token; only allowed on loopback (env: FND_NO_AUTH)'],
  [
    '--log-level <level>',
    `trace, debug, info, warn, error or fatal (env: FND_LOG_LEVEL, default: ${defaultOf('FND_LOG_LEVEL')})`,
  ],
  [
    '--log-format <format>',
    `json, pretty or auto (env: FND_LOG_FORMAT, default: ${defaultOf('FND_LOG_FORMAT')})`,
  ],
] as const

export function addServe(program: CliCommand): void {
  const command = program
    .command('serve', { isDefault: true })
    .commonOptions('--listen', '--data', '--acme', '--join', '--join-token')
    .description('start a server (the default command)')
    .argument('[words...]')
    .usage('[options]')
  for (const [flags, description] of serveOptions) {
    if (description.includes('repeatable')) command.option(flags, description, joinValues)
    else command.option(flags, description)
  }
  command.run(async (session, words: string[], flags: ConfigFlags) => {
    const word = words[0]
    if (word !== undefined) throw unknownCommand(program, word)
    await serve(session.host, flags)
  })
  command.configureHelp({ visibleArguments: () => [], showGlobalOptions: false })
  command
    .example('fnd', 'listen on 0.0.0.0:8080, data in ./fnd-data')
    .example(
      'fnd serve --listen 127.0.0.1:9000 --data /var/lib/fnd',
      'another address and directory',
    )
    .example('fnd --join 10.0.0.1:8081', 'join a cluster, with FND_JOIN_TOKEN set')
    .example('fnd --no-auth --listen 127.0.0.1:8080', 'no token, for local development')
}

async function serve(host: Host, flags: ConfigFlags): Promise<void> {
  const read = readConfig(flags, host.env)
  if (!read.ok) throw new CliError('usage', read.errors.join('\n'))
  const service = readService(host.env, process.pid)
  const reread = makeReread(flags, host.env, service.reloadFile)
  const reload = makeReload(reread)
  const started = Promise.withResolvers<{ node: FndNode; logger: Logger }>()
  onHangUp(host, () => void started.promise.then(({ node, logger }) => reload(node, logger)))
  const systemd = await connectToSystemd(service, read.config)
  const stop = async (): Promise<void> => {
    const { node, logger } = await started.promise
    systemd?.prepareStop(node)
    await node.stop({
      isUpgrade: isUpgradeAnnounced(process.pid) && canNextAdopt(read.config, reread, logger),
      beforeClosingPorts: async () => systemd?.sockets.stopAccepting(),
    })
  }
  const logSignal = (signal: NodeJS.Signals): void =>
    void started.promise.then(({ logger }) =>
      logger.info({ signal }, 'stopping; a second signal stops immediately'),
    )
  const opening = openNode(read.config, {
    listen: systemd?.sockets.listen,
    descriptors: systemd?.files,
    // A script may stop it as soon as it logs its URL. Until then, a signal must end a long join.
    beforeAnnouncing: () => stopOnSignals({ stop }, logSignal),
  })
  opening.catch(() => systemd?.sockets.release())
  const { node, logger } = await opening
  started.resolve({ node, logger })
  systemd?.watch(node, logger)
  await node.closed
}

/** Containers that the next process would replace are stopped now, while that has an order. */
function canNextAdopt(config: Config, reread: Reread, log: Logger): boolean {
  const next = reread()
  // Invalid settings will be corrected before another process runs.
  if (next instanceof Error || containerSettingsOf(next.config) === containerSettingsOf(config))
    return true
  log.warn({ settings: next.changed }, 'the new settings need a restart of all containers')
  return false
}

/** SIGHUP requests a reload, unless it means that the server's terminal was closed. */
export function onHangUp({ terminal }: Host, reload: () => void): void {
  process.on('SIGHUP', () => {
    if (terminal.isErrTty && !isatty(2)) process.kill(process.pid, 'SIGTERM')
    else reload()
  })
}

async function connectToSystemd(
  service: ServiceConfig,
  config: Config,
): Promise<Systemd | undefined> {
  if (service.notifySocket === undefined) return undefined
  const { Systemd } = await import('../../systemd/systemd.ts')
  return new Systemd(service.notifySocket, service, config)
}

/** Imports the server lazily, because loading it would slow down every other command. */
export async function openNode(
  config: Config,
  options: {
    readonly portHint?: string
    readonly listen?: Listen | undefined
    readonly beforeAnnouncing?: () => void
    readonly descriptors?: DescriptorStore | undefined
  },
): Promise<{ node: FndNode; logger: Logger }> {
  const [{ makeLogger }, { startNode }] = await Promise.all([
    import('../../base/log.ts'),
    import('../../node/node.ts'),
  ])
  const logger = await makeLogger(config.log)
  handleUncaughtErrors(logger)
  try {
    const { listen, beforeAnnouncing, descriptors } = options
    const node = await startNode(config, logger, listen, beforeAnnouncing, descriptors)
    resumeJit()
    return { node, logger }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error
    throw new CliError('failed', `port ${config.port} is in use`, {
      hint: options.portHint ?? `listen elsewhere with: fnd --listen 127.0.0.1:${config.port + 1}`,
      cause: error,
    })
  }
}

/**
 * The last resort for a bug that no unit of work caught. Raft and storage catch their own, so it
 * is not theirs. Before the node listens for faults and after it has stopped, the process exits.
 */
function handleUncaughtErrors(logger: Logger): void {
  const handle = (error: unknown): void => {
    if (hasFaultListener()) return void reportFault(error, { operation: 'background work' })
    logger.fatal({ err: error }, 'uncaught error (a bug in fnd); exiting')
    process.exit(1)
  }
  process.on('uncaughtException', handle)
  process.on('unhandledRejection', handle)
}

/** The first signal stops gracefully, the second immediately. */
export function stopOnSignals(
  node: Pick<FndNode, 'stop'>,
  onFirst: (signal: NodeJS.Signals) => void,
): void {
  let isStopping = false
  const stop = (signal: NodeJS.Signals) => {
    if (isStopping) process.exit(signal === 'SIGINT' ? 130 : 143)
    isStopping = true
    onFirst(signal)
    // A failure to stop also shows in `closed`, which the command awaits.
    node.stop().catch(() => undefined)
  }
  process.on('SIGTERM', stop)
  process.on('SIGINT', stop)
}
