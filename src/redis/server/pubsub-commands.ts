import { buffers } from '../../base/buffers.ts'
import {
  channelBytesMax,
  patternBytesMax,
  subscriptionBytes,
  type TopicKind,
} from '../pubsub/topics.ts'
import { error, push, type Reply } from '../reply.ts'
import type { Work } from '../time-share.ts'
import type { Args } from '../types.ts'
import {
  arityError,
  type Client,
  type LocalCommand,
  type LocalCommands,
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

function checkRoom({ server, appId, subscriptions }: Client, names: Args): Reply | undefined {
  const bytesMax = Math.floor(buffers.appBytesMax / 4)
  const bytes = names.reduce((sum, name) => sum + subscriptionBytes(name), 0)
  const isTooMany = subscriptions.size + names.length > subscriptionsMax
  if (!isTooMany && server.pubsub.topicsOf(appId).localBytes + bytes <= bytesMax) return undefined
  server.countLimit('subscriptions')
  return error(
    isTooMany
      ? `ERR a connection can have at most ${subscriptionsMax} subscriptions`
      : `ERR the app's subscriptions on this node would exceed ${bytesMax} bytes; unsubscribe, or raise FND_MAX_BUFFERS`,
  )
}

/** Confirms each name. The confirmations are sent once all nodes count the subscriber. */
async function setSubscribed(client: Client, kind: TopicKind, names: Args, isOn: boolean) {
  const { subscriptions, server, appId } = client
  const type = `${prefixes[kind]}${isOn ? '' : 'un'}subscribe`
  const count = () =>
    kind === 'shard' ? subscriptions.shard.size : subscriptions.size - subscriptions.shard.size
  if (names.length === 0) return push([type, null, count()])
  function* confirmEach(): Work<void> {
    for (const name of names) {
      if (subscriptions.hasEnded) return
      subscriptions.set(appId, kind, name, isOn)
      client.reply(push([type, name, count()]))
      yield
    }
  }
  await server.share.perform(appId, confirmEach())
  await server.pubsub.flushed()
  return undefined
}

function subscribe(kind: TopicKind): LocalCommand {
  return {
    arity: -2,
    flags: ['subscribed', 'no-multi'],
    run: (client, [, ...names]) =>
      checkNames(kind, names) ??
      checkRoom(client, names) ??
      setSubscribed(client, kind, names, true),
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

type Step = (client: Client, args: Args) => Reply | Promise<Reply>

/** A command that needs the counts of all nodes, and room in the queues to them. */
function whenCurrent(arity: number, step: Step): LocalCommand {
  const run: LocalCommand['run'] = (client, args) => {
    const { server, appId } = client
    const wait = server.pubsub.waitForPeers(appId)
    if (wait === undefined) return step(client, args)
    return wait.then(() =>
      server.share.call(appId, () => (client.isClosed ? undefined : run(client, args))),
    )
  }
  return { arity, run }
}

function publish(isSharded: boolean): LocalCommand {
  return whenCurrent(
    3,
    ({ server, appId }, [, channel = '', message = '']) =>
      server.pubsub.publishAtOnce(appId, channel, message, isSharded) ??
      server.share.perform(appId, server.pubsub.publish(appId, channel, message, isSharded)),
  )
}

function listChannels(kind: TopicKind, name: string): LocalCommand {
  return whenCurrent(-2, ({ server, appId }, args) => {
    if (args.length > 1) return arityError(`pubsub|${name}`)
    const work = server.pubsub.topicsOf(appId).list(kind, args[0] ?? '*')
    return checkNames('pattern', args) ?? server.share.perform(appId, work)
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
