/** The commands that describe the server, and the table of all that a node answers by itself. */

import { version } from '../../base/version.ts'
import { type CommandInfo, commandTable } from '../command-table.ts'
import { databaseCount, upgradeAdvice } from '../databases.ts'
import { eventsSetting, formatEventFlags, parseEventFlags } from '../events.ts'
import { matchesGlob } from '../glob.ts'
import {
  formatInfo,
  type InfoFields,
  type InfoSections,
  isSectionWanted,
  keyspaceFields,
} from '../info.ts'
import { patternBytesMax } from '../pubsub/topics.ts'
import { error, inPairs, map, ok, type Reply, set, status, verbatim } from '../reply.ts'
import type { Args } from '../types.ts'
import { arityError, type Client, type LocalCommand, withSubcommands } from './client.ts'
import { clientCommands, redisVersion } from './client-commands.ts'
import { pubSubCommands } from './pubsub-commands.ts'

/** Clients send a plain `INFO` when they connect, which must work without a leader. */
const plainInfoWaitMs = 500
const leaderSections = ['Persistence', 'Stats', 'Keyspace']

function infoSections({ server, appId }: Client, leader: InfoSections = {}): InfoSections {
  const traffic = server.trafficOf(appId)
  const clients = [...server.localClients(appId)]
  const topics = server.pubsub.topicsOf(appId)
  const usedBytes = server.usedBytes(appId)
  const { appBytes, connections } = server.config
  const human = (bytes: number) => `${(bytes / 2 ** 20).toFixed(2)}M`
  return {
    Server: {
      redis_version: redisVersion,
      fnd_version: version,
      redis_mode: 'standalone',
      os: 'Linux',
      arch_bits: 64,
      tcp_port: server.port,
      uptime_in_seconds: Math.floor(process.uptime()),
      uptime_in_days: Math.floor(process.uptime() / 86_400),
    },
    Clients: {
      connected_clients: clients.length,
      blocked_clients: clients.filter(client => client.isBlocked).length,
      maxclients: connections,
    },
    Memory: {
      used_memory: usedBytes,
      used_memory_human: human(usedBytes),
      maxmemory: appBytes,
      maxmemory_human: human(appBytes),
      maxmemory_policy: 'noeviction',
    },
    Persistence: { loading: 0, async_loading: 0, ...leader.Persistence },
    Stats: {
      total_connections_received: traffic.connections,
      total_commands_processed: traffic.commands,
      instantaneous_ops_per_sec: traffic.commandsPerSecond(),
      rejected_connections: traffic.rejectedConnections,
      ...leader.Stats,
      evicted_keys: 0,
      pubsub_channels: topics.channel.size,
      pubsub_patterns: topics.pattern.size,
      pubsubshard_channels: topics.shard.size,
    },
    Replication: { role: 'master', connected_slaves: 0 },
    Cluster: { cluster_enabled: 0 },
    Keyspace: leader.Keyspace ?? keyspaceFields(server.totals(appId)),
  }
}

async function info(client: Client, args: Args): Promise<Reply> {
  const names = args.slice(1)
  const needsLeader = leaderSections.some(title => isSectionWanted(title, names))
  const timeoutMs = names.length === 0 ? plainInfoWaitMs : undefined
  const leader = needsLeader ? await client.server.leaderInfo(client.appId, timeoutMs) : undefined
  return verbatim(formatInfo(infoSections(client, leader), names))
}

function getConfig({ server, appId }: Client, patterns: Args): Reply {
  const { config } = server
  const settings: InfoFields = {
    appendfsync: 'always',
    appendonly: 'yes',
    databases: databaseCount,
    maxclients: config.connections,
    maxmemory: config.appBytes,
    'maxmemory-policy': 'noeviction',
    [eventsSetting]: formatEventFlags(server.totals(appId).eventFlags),
    'proto-max-bulk-len': config.valueBytes,
    save: '',
    timeout: 0,
  }
  const usable = patterns.slice(0, 100).filter(pattern => pattern.length <= patternBytesMax)
  const found = Object.entries(settings).filter(([name]) =>
    usable.some(pattern => matchesGlob(pattern.toLowerCase(), name)),
  )
  return map(found.flat().map(String))
}

function configError(name: string, reason: string): Reply {
  const related = `possibly related to argument '${name.slice(0, 128)}'`
  return error(`ERR CONFIG SET failed (${related}) - ${reason}`)
}

/** Settings that only tune Redis's memory layout are accepted; no command can observe them. */
function setConfig(client: Client, args: Args): Reply | Promise<Reply> {
  if (args.length % 2 === 1) return arityError('config|set')
  const layout = /^((hash|list|set|zset)-max-|list-compress-depth$|stream-node-max-)/i
  const settings = inPairs(args).filter(([name]) => !layout.test(name))
  const [other] = settings.find(([name]) => name.toLowerCase() !== eventsSetting) ?? []
  if (other !== undefined) {
    const reason = 'the server is configured by its FND_REDIS_ variables'
    return configError(other, `can't set immutable config; ${reason}`)
  }
  const [, flags] = settings.at(-1) ?? []
  return flags === undefined ? ok : setEvents(client, flags)
}

async function setEvents({ server, appId }: Client, text: string): Promise<Reply> {
  const flags = parseEventFlags(text)
  if (typeof flags === 'string') return configError(eventsSetting, flags)
  if (server.isUpgradePending) {
    return flags === 0 ? ok : configError(eventsSetting, `keyspace events need ${upgradeAdvice}`)
  }
  const session = server.session(appId)
  try {
    const [reply = ''] = await session.execute([{ command: ['fnd.events', text] }], 2)
    return reply.startsWith('-') ? error(reply.slice(1, -2)) : ok
  } finally {
    session.close()
  }
}

/** The connection runs these itself. */
export const transactionArities: ReadonlyMap<string, number> = new Map(
  Object.entries({ multi: 1, exec: 1, discard: 1, watch: -2 }),
)

function allCommands(): Map<string, CommandInfo> {
  const arities = [...localCommands].map(([name, { arity }]) => [name, arity] as const)
  const local = [...arities, ...transactionArities].map(([name, arity]) => {
    const key = name === 'watch' ? 1 : 0
    const keys = { firstKey: key, lastKey: -key, keyStep: key }
    return [name, { name, arity, group: 'connection', flags: ['noscript'], ...keys }] as const
  })
  return new Map<string, CommandInfo>([...local, ...commandTable])
}

/** Far more than there are. */
const namesMax = 1000
const tooManyNames = error(`ERR at most ${namesMax} commands can be described at once`)

function describeCommands(names: Args): Reply {
  if (names.length > namesMax) return tooManyNames
  const all = allCommands()
  return (names.length === 0 ? [...all.keys()] : names).map(name => {
    const found = all.get(name.toLowerCase())
    if (found === undefined) return null
    const { arity, flags, firstKey, lastKey, keyStep } = found
    const unused = [set([]), set([]), set([]), set([])]
    return [found.name, arity, set(flags.map(status)), firstKey, lastKey, keyStep, ...unused]
  })
}

const commandSubcommands = withSubcommands('command', {
  count: { arity: 2, run: () => allCommands().size },
  list: { arity: 2, run: () => [...allCommands().keys()] },
  info: { arity: -2, run: (_, names) => describeCommands(names) },
  docs: {
    arity: -2,
    run(_, names) {
      if (names.length > namesMax) return tooManyNames
      const all = allCommands()
      const found =
        names.length === 0 ? [...all.values()] : names.map(n => all.get(n.toLowerCase()))
      return map(found.flatMap(one => (one ? [one.name, map(['group', one.group])] : [])))
    },
  },
})

/** The key is the name in lower case. */
export const localCommands: ReadonlyMap<string, LocalCommand> = new Map(
  Object.entries<LocalCommand>({
    ...clientCommands,
    ...pubSubCommands,
    info: { arity: -1, run: info },
    role: { arity: 1, run: () => ['master', 0, []] },
    // valkey-cli sends the first before `--bigkeys`, and ends if it is unknown.
    readonly: { arity: 1, run: () => ok },
    readwrite: { arity: 1, run: () => ok },
    config: withSubcommands('config', {
      get: { arity: -3, run: getConfig },
      set: { arity: -4, run: setConfig },
    }),
    command: {
      arity: -1,
      run: (client, args) =>
        args.length === 1 ? describeCommands([]) : commandSubcommands.run(client, args),
    },
  }),
)
