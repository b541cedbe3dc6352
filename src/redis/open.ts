/** Joins the parts of a node's Redis service: the replicated keys, pub/sub and the connections. */
import type { RedisConfig } from '../config/redis.ts'
import { PubSub } from './pubsub/pubsub.ts'
import { openRedisKeys, type RedisKeys, type RedisKeysDeps } from './replication/open.ts'
import { RedisServer, type RedisServerDeps } from './server/server.ts'
import { TimeShare } from './time-share.ts'

export interface RedisDeps
  extends Pick<RedisKeysDeps, 'store' | 'apps' | 'isUpgradePending' | 'onFault'>,
    Pick<RedisServerDeps, 'catchUp' | 'onEvicted'> {
  readonly config: RedisConfig
  readonly peers: RedisKeysDeps['peers'] & RedisServerDeps['peers']
  /** The clock by which apps share the event loop. */
  readonly monotonicMs?: () => number
}

export interface RedisParts {
  readonly keys: RedisKeys
  readonly pubsub: PubSub
  readonly server: RedisServer
}

export function openRedis(deps: RedisDeps): RedisParts {
  const { config, store, peers, onFault } = deps
  const share = new TimeShare(onFault, deps.monotonicMs)
  const pubsub = new PubSub(peers, share, onFault)
  const keys = openRedisKeys({
    ...deps,
    limits: config,
    publish: (appId, ...message) =>
      share.run(appId, () =>
        share.start(appId, 'Redis pub/sub', pubsub.publish(appId, ...message)),
      ),
    countSubscribers: (...channel) => pubsub.countSubscribers(...channel),
    runTask: (appId, task) => share.run(appId, task),
    hasRoom: (appId): boolean => server.buffers.of(appId).hasRoom,
    whenRoom: (appId, run) => server.whenRoom(appId, run),
  })
  const server: RedisServer = new RedisServer({
    ...deps,
    nodeId: store.identity.nodeId,
    pubsub,
    share,
    keys,
  })
  return { keys, pubsub, server }
}
