import { matchesGlob } from '../glob.ts'
import { channelBytesMax, patternBytesMax, type TopicKind } from '../pubsub/topics.ts'
import { error, push, type Reply } from '../reply.ts'
import type { Args } from '../types.ts'
import {
  arityError,
  type Client,
  type LocalCommand,
  type LocalCommands,
  subscriptionCount,
  withSubcommands,
} from './client.ts'

const subscriptionsMax = 100_000
const prefixes = { channel: '', pattern: 'p', shard: 's' } as const

function checkNames(kind: TopicKind, names: Args): Reply | undefined {
  const [noun, max] =
    kind === 'pattern' ? ['pattern', patternBytesMax] : ['channel name', channelBytesMax]
  if (names.every(name => name.length <= max)) return undefined
  return error(`ERR a ${noun} can have at most ${max} bytes`)
}

/** Confirms each name. The confirmations are sent once all nodes count the subscriber. */
async function setSubscribed(client: Client, kind: TopicKind, names: Args, isOn: boolean) {
  const { subscriptions, server, appId } = client
  const own = subscriptions[kind]
  const type = `${prefixes[kind]}${isOn ? '' : 'un'}subscribe`
  const count = () =>
    kind === 'shard' ? own.size : subscriptions.channel.size + subscriptions.pattern.size
  if (names.length === 0) return push([type, null, count()])
  for (const name of names) {
    if (own.has(name) !== isOn) server.pubsub.setSubscribed(appId, kind, name, client, isOn)
    if (isOn) own.add(name)
    else own.delete(name)
    client.reply(push([type, name, count()]))
  }
  await server.pubsub.flushed()
  return undefined
}

function subscribe(kind: TopicKind): LocalCommand {
  return {
    arity: -2,
    flags: ['subscribed', 'no-multi'],
    run: (client, [, ...names]) =>
      subscriptionCount(client) + names.length > subscriptionsMax
        ? error(`ERR a connection can have at most ${subscriptionsMax} subscriptions`)
        : (checkNames(kind, names) ?? setSubscribed(client, kind, names, true)),
  }
}

function unsubscribe(kind: TopicKind): LocalCommand {
  return {
    arity: -1,
    flags: ['subscribed', 'no-multi'],
    run: (client, [, ...names]) =>
      setSubscribed(
        client,
        kind,
        names.length > 0 ? names : [...client.subscriptions[kind]],
        false,
      ),
  }
}

/** A command that needs the counts of all nodes, and room in the queues to them. */
function whenCurrent(arity: number, run: (client: Client, args: Args) => Reply): LocalCommand {
  return {
    arity,
    run(client, args) {
      const { pubsub } = client.server
      if (!pubsub.isBehind) return run(client, args)
      return pubsub.flushed().then(() => (client.isClosed ? undefined : run(client, args)))
    },
  }
}

function publish(isSharded: boolean): LocalCommand {
  return whenCurrent(3, ({ server, appId }, [, channel = '', message = '']) =>
    server.pubsub.publish(appId, channel, message, isSharded),
  )
}

function listChannels(kind: TopicKind, name: string): LocalCommand {
  return whenCurrent(-2, ({ server, appId }, args) => {
    if (args.length > 1) return arityError(`pubsub|${name}`)
    const names = [...server.pubsub.topicsOf(appId)[kind].keys()]
    return checkNames('pattern', args) ?? names.filter(one => matchesGlob(args[0] ?? '*', one))
  })
}

function countSubscribers(kind: TopicKind): LocalCommand {
  return whenCurrent(-2, ({ server, appId }, names) => {
    const topics = server.pubsub.topicsOf(appId)[kind]
    return names.flatMap(name => [name, topics.get(name)?.count ?? 0])
  })
}

export const pubSubCommands: LocalCommands = {
  subscribe: subscribe('channel'),
  psubscribe: subscribe('pattern'),
  ssubscribe: subscribe('shard'),
  unsubscribe: unsubscribe('channel'),
  punsubscribe: unsubscribe('pattern'),
  sunsubscribe: unsubscribe('shard'),
  publish: publish(false),
  spublish: publish(true),
  pubsub: withSubcommands('pubsub', {
    channels: listChannels('channel', 'channels'),
    shardchannels: listChannels('shard', 'shardchannels'),
    numsub: countSubscribers('channel'),
    shardnumsub: countSubscribers('shard'),
    numpat: whenCurrent(2, ({ server, appId }) => server.pubsub.topicsOf(appId).pattern.size),
  }),
}
