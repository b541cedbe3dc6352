/** The handshake, and the commands that describe or change a connection. */

import type { Bytes } from '../../store/redis/codec.ts'
import { error, inPairs, map, ok, type Reply, status, verbatim } from '../reply.ts'
import type { Args } from '../types.ts'
import {
  arityError,
  type Client,
  type ClientFilter,
  type LocalCommand,
  type LocalCommands,
  syntaxError,
  withSubcommands,
} from './client.ts'

/** The release of Redis whose commands and replies are implemented. */
export const redisVersion = '7.2.0'

export const wrongPassword = error('WRONGPASS invalid username-password pair or user is disabled.')
const isInteger = (text: Bytes) => /^(0|-?[1-9]\d{0,17})$/.test(text)
const isValidName = (text: Bytes) => /^[!-~]{0,1024}$/.test(text)
const invalidName = (what: string) =>
  error(`ERR ${what} cannot contain spaces, newlines or special characters.`)

function logIn(client: Client, user: Bytes, password: Bytes) {
  // Some clients send an empty user name when the URL has none.
  return user === 'default' || user === '' ? client.server.logIn(client, password) : wrongPassword
}

async function hello(client: Client, [, version, ...options]: Args): Promise<Reply> {
  if (version !== undefined && !isInteger(version)) {
    return error('ERR Protocol version is not an integer or out of range')
  }
  const protocol = Number(version ?? client.protocol)
  if (protocol !== 2 && protocol !== 3) return error('NOPROTO unsupported protocol version')
  let login: Bytes[] | undefined
  let name = client.name
  for (let option = options.shift(); option !== undefined; option = options.shift()) {
    if (/^auth$/i.test(option) && options.length >= 2) login = options.splice(0, 2)
    else if (/^setname$/i.test(option) && options.length >= 1) name = options.shift() ?? ''
    else return error(`ERR Syntax error in HELLO option '${option.slice(0, 128)}'`)
  }
  if (!isValidName(name)) return invalidName('Client names')
  const refusal = login && (await logIn(client, login[0] ?? '', login[1] ?? ''))
  if (refusal !== undefined) return refusal
  if (client.appId === '') {
    return error(
      'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO ' +
        '<proto> AUTH <user> <pass> option can be used to authenticate the client and select the ' +
        'RESP protocol version at the same time',
    )
  }
  client.name = name
  client.protocol = protocol
  const about = { server: 'redis', version: redisVersion, proto: protocol, id: client.id }
  return map(Object.entries({ ...about, mode: 'standalone', role: 'master', modules: [] }).flat())
}

/** One line of `CLIENT LIST`. */
export function describeClient(client: Client): string {
  const { subscriptions, library, queuedCount } = client
  const secondsSince = (ms: number) => Math.floor((performance.now() - ms) / 1000)
  const isSubscriber = client.subscriptions.size > 0
  const flags = [isSubscriber && 'P', queuedCount >= 0 && 'x', client.isBlocked && 'b']
  const fields = {
    id: client.id,
    addr: client.address,
    name: client.name,
    age: secondsSince(client.openedMs),
    idle: secondsSince(client.lastCommandMs),
    flags: flags.filter(Boolean).join('') || 'N',
    db: client.selection.database,
    sub: subscriptions.channel.size,
    psub: subscriptions.pattern.size,
    ssub: subscriptions.shard.size,
    multi: queuedCount,
    // Some clients fail if these are missing.
    ...{ qbuf: 0, 'qbuf-free': 0, 'argv-mem': 0, obl: 0, oll: 0, 'tot-mem': 0 },
    omem: client.backlogBytes,
    cmd: client.lastCommand,
    user: 'default',
    resp: client.protocol,
    'lib-name': library.name,
    'lib-ver': library.version,
  }
  return `${Object.entries(fields)
    .map(pair => pair.join('='))
    .join(' ')}\n`
}

export function matchesFilter(client: Client, filter: ClientFilter): boolean {
  const type = client.subscriptions.size > 0 ? 'pubsub' : 'normal'
  return (
    client.id !== filter.exceptId &&
    (filter.ids?.includes(client.id) ?? true) &&
    (filter.address === undefined || filter.address === client.address) &&
    (filter.type === undefined || filter.type === type)
  )
}

const clientTypes = ['normal', 'pubsub', 'master', 'replica', 'slave']
const unknownType = (type: Bytes) => error(`ERR Unknown client type '${type.slice(0, 128)}'`)

async function listClients({ server, appId }: Client, [option, ...values]: Args): Promise<Reply> {
  let filter: ClientFilter = {}
  if (/^type$/i.test(option ?? '') && values.length === 1) {
    filter = { type: values.join().toLowerCase() }
    if (!clientTypes.includes(filter.type ?? '')) return unknownType(values.join())
  } else if (/^id$/i.test(option ?? '') && values.length > 0 && values.length <= 1000) {
    if (!values.every(isInteger)) return error('ERR Invalid client ID')
    filter = { ids: values.map(Number) }
  } else if (option !== undefined) return syntaxError
  return verbatim((await server.findClients(appId, filter, false)).join(''))
}

async function killClients({ server, appId, id }: Client, args: Args): Promise<Reply> {
  if (args.some(arg => arg.length > 128)) return syntaxError
  if (args.length === 1) {
    const killed = await server.findClients(appId, { address: args.join() }, true)
    return killed.length > 0 ? ok : error('ERR No such client')
  }
  if (args.length % 2 === 1) return syntaxError
  let filter: ClientFilter = { exceptId: id }
  for (const [option, value] of inPairs(args.map(arg => arg.toLowerCase()))) {
    if (option === 'id' && isInteger(value)) filter = { ...filter, ids: [Number(value)] }
    else if (option === 'addr') filter = { ...filter, address: value }
    else if (option === 'type' && clientTypes.includes(value)) filter = { ...filter, type: value }
    else if (option === 'type') return unknownType(value)
    else if (option === 'skipme' && /^(yes|no)$/.test(value)) {
      filter = { ...filter, exceptId: value === 'yes' ? id : 0 }
    } else return syntaxError
  }
  return (await server.findClients(appId, filter, true)).length
}

/** Nothing is evicted, so these switches have nothing to change. */
const ignoredSwitch: LocalCommand = {
  arity: 3,
  run: (_, [value = '']) => (/^(on|off)$/i.test(value) ? ok : syntaxError),
}

const client = withSubcommands('client', {
  id: { arity: 2, run: ({ id }) => id },
  info: { arity: 2, run: client => verbatim(describeClient(client)) },
  list: { arity: -2, run: listClients },
  kill: { arity: -3, run: killClients },
  getname: { arity: 2, run: ({ name }) => name || null },
  setname: {
    arity: 3,
    run(client, [name = '']) {
      if (!isValidName(name)) return invalidName('Client names')
      client.name = name
      return ok
    },
  },
  setinfo: {
    arity: 4,
    run({ library }, [option = '', value = '']) {
      if (!/^lib-(name|ver)$/i.test(option)) {
        return error(`ERR Unrecognized option '${option.slice(0, 128)}'`)
      }
      if (!isValidName(value)) return invalidName(option)
      library[/name/i.test(option) ? 'name' : 'version'] = value
      return ok
    },
  },
  'no-evict': ignoredSwitch,
  'no-touch': ignoredSwitch,
})

export const clientCommands: LocalCommands = {
  client,
  hello: { arity: -1, flags: ['open', 'no-multi'], run: hello },
  auth: {
    arity: -2,
    flags: ['open', 'no-multi'],
    async run(client, args) {
      if (args.length > 3) return syntaxError
      const user = args.length === 3 ? args[1] : undefined
      return (await logIn(client, user ?? 'default', args.at(-1) ?? '')) ?? ok
    },
  },
  ping: {
    arity: -1,
    flags: ['subscribed'],
    run(client, [, message, extra]) {
      if (extra !== undefined) return arityError('ping')
      if (client.protocol === 2 && client.subscriptions.size > 0) return ['pong', message ?? '']
      return message ?? status('PONG')
    },
  },
  echo: { arity: 2, run: (_, [, message = '']) => message },
  select: { arity: 2, run: ({ selection }, [, index = '']) => selection.select(index) },
  quit: { arity: -1, flags: ['open', 'subscribed'], run: client => void client.close(ok) },
  reset: {
    arity: 1,
    flags: ['open', 'subscribed'],
    run(client) {
      client.server.logOut(client)
      client.protocol = 2
      client.name = ''
      client.selection.reset()
      return status('RESET')
    },
  },
}
