/** Random commands get the same replies from fnd's families and from `redis-server`. */

import { afterAll, beforeAll, expect, test } from 'bun:test'
import type { Socket } from 'node:net'
import { sweep } from '../../../src/redis/execute.ts'
import type { Args, Protocol } from '../../../src/redis/types.ts'
import { hasHiddenRows, MemoryRedis, type Value } from '../../redis/commands/memory.ts'
import { Dice, Peer, rounds } from './peer.ts'

const peer = new Peer()
beforeAll(() => peer.start())
afterAll(() => peer.stop())

const long = 'y'.repeat(2100)

/** A word in capitals is drawn from here. Scores are exact, since Redis 7.0 prints 17 digits. */
const words: Record<string, (dice: Dice) => string> = {
  K: dice => dice.pick(['a', 'a', 'a', 'b', 'b', 'c', `${long}1`, `${long}2`, '\xff\0']),
  M: dice => (dice.below(30) ? `m${dice.below(dice.pick([6, 400]))}` : `${dice.below(3)}${long}`),
  V: dice => dice.pick(['', 'x', 'abc', 'cab', '0', '7', '-3', '1.5', '\0\xff\r\n', long]),
  N: dice => String(dice.below(dice.pick([4, 4, 100]))),
  I: dice => String((dice.below(dice.pick([4, 200])) - 1) * dice.pick([1, -1]) + 0),
  B: dice =>
    dice.pick(['1', '-5', '9223372036854775807', '-9223372036854775808', '9007199254740993']),
  F: dice => String((dice.below(40) - 10) / 4),
  S: dice => (dice.below(20) ? String((dice.below(40) - 10) / 2) : dice.pick(['+inf', '-inf'])),
  R: dice => dice.pick(['', '(']) + words.S?.(dice),
  L: dice => dice.pick(['-', '+', `[${words.M?.(dice)}`, `(${words.M?.(dice)}`]),
  T: dice => String(100_000_000 * (1 + dice.below(5))),
  A: dice => dice.pick(['1', '9000000000000', '9100000000000', '9200000000000']),
  P: dice => dice.pick(['*', '?', '[a-b]', '[^a]*', '*1', '\\a', 'y*y*2', '[ab']),
  ID: dice => `${dice.below(60)}${dice.pick(['', '-0', '-1'])}`,
  O: dice => String(dice.pick([0, 0, 8150, 16_350, 40_000]) + dice.below(80)),
  W: dice => dice.pick(['i', 'u']) + dice.pick([1, 5, 8, 16, 33, 63, 64]),
  E: dice => `${dice.below(1e9)}\xff`.repeat(3).slice(dice.below(25)),
  G: dice => dice.pick(['g', 'g', 'h', long]),
  D: dice => dice.pick(['0', '0', '1', '1', '15', '15', '16', '-1', '4294967296']),
  C: dice => dice.pick(['p', 'q', long]),
}

/** `a|b` is a choice, `a,b` are two words, `?` makes a part optional, and `*` repeats it. */
function expand(dice: Dice, part: string): string[] {
  if (part.endsWith('?')) return dice.below(2) ? expand(dice, part.slice(0, -1)) : []
  if (part.endsWith('*') && /^[A-Z]/.test(part.split(',').at(-1) ?? '')) {
    const count = 1 + dice.below(dice.pick([3, 3, 3, 200]))
    return dice.times(count, () => expand(dice, part.slice(0, -1))).flat()
  }
  const choice = dice.pick(part.split('|')).split(',')
  return choice.map(word => words[word]?.(dice) ?? word)
}

const anyKey = `del|unlink|exists|touch K K?; type K; rename|renamenx K K; copy K K replace?;
  dbsize; keys P; persist K; pexpireat K A nx|xx|gt|lt?; move K D;
  copy K K db D replace?; swapdb D D`

const families: Record<string, string> = {
  strings: `set K V|B nx|xx? get? ex,T|px,T|pxat,9100000000000|keepttl?;
    get|getdel|strlen|incr|decr K;
    getex K persist|ex,T|pxat,A?; setnx|getset|append K V; setex|psetex K T V; mget K K K;
    mset|msetnx K,V K,V?; incrby|decrby K B|I; getrange|substr K I I; setrange K N V;
    ttl|pttl|expiretime|pexpiretime K; expire|pexpire K T|-1 nx|xx?; set f F; incrbyfloat f F;
    mset s M t M; lcs s t len|idx? minmatchlen,N? withmatchlen?; lpush K V;
    flushdb|flushdb|flushall sync?`,
  bitmaps: `setbit K O 0|1|1; getbit K O; set|append K V; setrange K N|1020|5000 V; get|strlen K;
    getrange K I|1000 I|O; bitcount K; bitcount K I|O I|O bit|byte?; bitpos K 0|1 I?;
    bitpos K 0|1 I|O I|O bit|byte?; bitop and|or|xor|not K K K?; bitfield_ro K get,W,O set,W,O,1?;
    bitfield K overflow,sat|overflow,fail? set|incrby W O|#3 I|T get,W,O? incrby,W,O,I?;
    bitfield K set|incrby W O B; bitfield K overflow sat|fail incrby i64|u63 0 B; lpush c V`,
  HyperLogLogs: `pfadd K E*; pfadd a E* E* E*; pfadd K M?; pfcount K K?; pfmerge K K? K?;
    set|lpush c V`,
  hashes: `hset|hmset K M,V*; hset K M V|B; hsetnx K M V; hget|hexists|hstrlen K M; hmget K M M;
    hdel K M*; hlen|hkeys|hvals|hgetall K; hincrby K M I|B; hincrbyfloat f M F; hrandfield K 9999`,
  lists: `lpush|rpush|lpushx|rpushx K M*; rpush K N N; lpop|rpop K N?; llen K; lrange K I I;
    lrange K 0 -1; lindex K I; lset K I M; ltrim K I I; lrem K I M; linsert K before|after M M;
    linsert K before|after m1 M; lpos K M rank,1|rank,2|rank,-1|rank,-2? count,N? maxlen,N?;
    rpoplpush K K; lmove K K left|right left|right; lmpop 2 K K left|right count,N?;
    blpop|brpop K K 0; brpoplpush K K 0; blmove K K left|right left|right 0;
    blmpop 0 2 K K left|right count,N?; sort K alpha? desc? limit,N,I? get,#? store,K?`,
  sets: `sadd K M*; sadd K I*; srem K M*; scard|smembers K; sismember K M; smismember K M M;
    smove K K M; sunion|sinter|sdiff K K K?; sunionstore|sinterstore|sdiffstore K K K?;
    sintercard 2 K K limit,N?; srandmember|spop K 9999; sort K alpha desc?`,
  'sorted sets': `zadd K S,M*; zadd K nx|xx? gt|lt? ch? incr? S M; zincrby K S M; zrem K M*;
    zcard K;
    zscore|zrank|zrevrank K M; zmscore K M M; zcount|zremrangebyscore K R R; sadd c M*;
    zrange K I I rev? withscores?; zrevrange K I I withscores?; zremrangebyrank K I I;
    zrange K R R byscore rev? limit,N,I? withscores?; zrangestore K K R R byscore rev?;
    zrangebyscore|zrevrangebyscore K R R withscores? limit,N,I?; zpopmin|zpopmax K N?;
    bzpopmin|bzpopmax K K 0; zmpop 2 K K min|max count,N?; bzmpop 0 1 K min|max;
    zunion|zinter 2 K K weights,2,3? aggregate,min|aggregate,max? withscores?;
    zunionstore|zinterstore|zdiffstore K 2 K K; zdiff 2 K K withscores?; zintercard 2 K K limit,N?`,
  'ranges by name': `zadd K 0,M*; zrem K M*; zlexcount|zremrangebylex K L L;
    zrangebylex|zrevrangebylex K L L limit,N,I?; zrange K L L bylex rev?`,
  streams: `xadd K nomkstream? maxlen,N|minid,ID? ID|3-*|70-* M V; xadd K 70-* M V; xlen K;
    xrange|xrevrange K -|+|ID|(3-1 -|+|ID|(70-3 count,N?; xdel K ID|70-1|70-3 ID?;
    xtrim K maxlen,N|minid,ID; xread count,N? streams K K ID|$ ID; xgroup create K G ID|$ mkstream?;
    xgroup setid K G ID|$; xgroup destroy|delconsumer K G C?; xack K G ID|70-0|70-2 ID?;
    xreadgroup group G C count,N? noack? streams K >|>|ID; xpending K G; xpending K G - + N C?;
    xclaim K G C 0|T ID|70-1 ID? force? justid? retrycount,N?; xinfo stream|groups K;
    xautoclaim K G C 0|T ID count,N? justid?`,
}

const unordered = /^(keys|hkeys|hvals|hrandfield|smembers|sunion|sinter|sdiff|srandmember|spop)$/
/** Fields of `XINFO` that describe Redis's memory, or that have changed since 7.0. */
const ignoredField = peer.isVersion70 ? /^(radix-|consumers|entries-read|lag)/ : /^radix-tree-/

function normalize(args: Args, reply: Value): unknown {
  const name = args[0] ?? ''
  const isTagged = typeof reply === 'object' && reply !== null && !Array.isArray(reply)
  const items = isTagged ? reply.value : reply
  if (/^p?(ttl|expiretime)$/.test(name) && typeof reply === 'number') return Math.min(reply, 0)
  // Redis cuts a name in an error's text at a zero, and 7.2 has reworded one error.
  if (isTagged && reply.tag === '-') return String(items).replace(/\0|(?<=Unbalanced).*/g, '')
  if (!Array.isArray(items)) return reply
  const tag = isTagged ? reply.tag : '*'
  if (unordered.test(name)) return [tag, items.toSorted()]
  if (name === 'hgetall')
    return [tag, items.flatMap((x, at) => (at % 2 ? [] : `${x}=${items[at + 1]}`)).sort()]
  if (name === 'xpending' && args.length > 3) return items.map(each => (each as Value[]).with(2, 0))
  if (name !== 'xinfo') return reply
  return [
    tag,
    items.map((x, at) => (ignoredField.test(String(items[at - 1])) ? 0 : normalize(args, x))),
  ]
}

function generate(dice: Dice, family: string): Args {
  const templates = (dice.below(12) ? family : anyKey).split(';')
  const args = dice
    .pick(templates)
    .trim()
    .split(' ')
    .flatMap(part => expand(dice, part))
  // Now and then a word is missing or wrong.
  if (dice.below(15) === 0 && args.length > 2) {
    if (dice.below(2) && args.at(-1) !== '9999') args.pop()
    else args[2 + dice.below(args.length - 2)] = 'wrong'
  }
  return args
}

/** Returns the keyspace events of each command, which end with a message on the channel `mark`. */
async function eventsOf(subscriber: Socket): Promise<string[][]> {
  const events: string[][] = [[]]
  const isEnd = (value: Value) => Array.isArray(value) && value[2] === 'end'
  for (const value of await peer.send([], subscriber, isEnd)) {
    const [, , channel, message] = value as string[]
    if (channel === 'mark') events.push([])
    else events.at(-1)?.push(`${channel} ${message}`)
  }
  subscriber.destroy()
  return events
}

/** Redis 7.0 creates a consumer only once it gets an entry. */
const isCompared = (event: string) => !peer.isVersion70 || !event.includes('consumer')

const brief = (args: Args) => args.join(' ').replaceAll(long, '<long>').slice(0, 300)

/** Returns after how many commands a key had hidden rows. */
async function compare(name: string, removedMembers: number): Promise<number> {
  let withHiddenRows = 0
  for (let round = 0; round < rounds; round++) {
    const dice = new Dice(`${name} ${round}`)
    const protocol: Protocol = round % 2 ? 3 : 2
    const redis = new MemoryRedis()
    redis.nowMs = Date.now()
    redis.work = { ...redis.work, removedMembers }
    redis.run('fnd.events KEAn')
    const setEvents = ['config', 'set', 'notify-keyspace-events', 'KEAn']
    await peer.send([['flushall'], ['hello', String(protocol)], setEvents])
    const subscriber = await peer.connect()
    await peer.send([['psubscribe', '*']], subscriber)
    const received = eventsOf(subscriber)
    const commands = dice.times(1500, () => generate(dice, families[name] ?? ''))
    const databases = dice.times(commands.length / 50, () => dice.pick([0, 1, 15]))
    const databaseAt = (index: number) => databases[Math.floor(index / 50)] as number
    // Within a transaction, blocking commands answer at once.
    const replies = await peer.send(
      commands.flatMap((args, at) => [
        ['select', `${databaseAt(at)}`],
        ['multi'],
        args,
        ['exec'],
        ['publish', 'mark', ''],
      ]),
    )
    await peer.send([['publish', 'end', '']])
    const events = await received
    commands.forEach((args, index) => {
      const [queued, executed] = [replies[5 * index + 2], replies[5 * index + 3]]
      redis.database = databaseAt(index)
      const theirs = (Array.isArray(executed) ? executed[0] : queued) as Value
      const ours = (redis.send({ transaction: [args] }, protocol) as [Value])[0]
      const command = `round ${round}, command ${index}: ${brief(args)}`
      const got = JSON.stringify([
        normalize(args, ours),
        redis.published.splice(0).filter(isCompared),
      ])
      const expected = JSON.stringify([normalize(args, theirs), events[index]?.filter(isCompared)])
      if (got !== expected) throw new Error(`${command}\nfnd:   ${got}\nRedis: ${expected}`)
      if (!hasHiddenRows(redis.rows.values)) return
      withHiddenRows++
      if (dice.below(10) === 0) sweep(redis, 1 + dice.below(40))
    })
    await peer.send([['select', '0'], setEvents.with(3, '')])
    for (redis.database of [0, 1, 15]) redis.run('del', ...(redis.run('keys *') as string[]), 'x')
    redis.sweepAll()
    expect([...redis.rows.values.keys()]).toEqual(['n'])
  }
  return withHiddenRows
}

test.each(Object.keys(families))('%s', async name => {
  expect(await compare(name, Infinity)).toBe(0)
})

const withRanges = ['lists', 'sorted sets', 'ranges by name', 'streams']

test.each(withRanges)('%s, while removed ranges await the sweep', async name => {
  expect(await compare(name, 1)).toBeGreaterThan(100)
})

test('DUMP and RESTORE move keys in both directions', async () => {
  const dice = new Dice('dump')
  const kinds = [
    ['set k V|B|I', 'get k'],
    ['rpush k M|I|B|T*', 'lrange k 0 -1'],
    ['sadd k I|T*', 'smembers k'],
    ['sadd k M*', 'smembers k'],
    ['hset k M,I*', 'hgetall k'],
    ['zadd k S,M*', 'zrange k 0 -1 withscores'],
  ] as const
  await peer.send([['hello', '2']])
  for (let round = 0; round < 40 * rounds; round++) {
    const [template, line] = dice.pick(kinds)
    const [write, read] = [template.split(' ').flatMap(part => expand(dice, part)), line.split(' ')]
    const [, , payload, expected] = await peer.send([['flushall'], write, ['dump', 'k'], read])
    const redis = new MemoryRedis()
    expect(redis.run('restore k 0', payload as string)).toBe('+OK')
    const back = ['restore', 'k', '0', redis.run('dump k') as string, 'replace']
    const [restored, returned] = await peer.send([back, read])
    expect(restored).toEqual({ tag: '+', value: 'OK' })
    for (const value of [redis.run(line), returned]) {
      expect(normalize(read, value as Value)).toEqual(normalize(read, expected as Value))
    }
  }
})

test.each([0, 30, 1200, 20_000])('a HyperLogLog of %d moves in both directions', async count => {
  const elements = Array.from({ length: count }, (_, index) => `visitor ${index}`)
  const redis = new MemoryRedis()
  redis.run('pfadd ours', ...elements)
  await peer.send([
    ['flushall'],
    ['set', 'ours', redis.run('get ours') as string],
    ['pfadd', 'theirs', ...elements],
  ])
  const [expected, value, ...moved] = await peer.send([
    ['pfcount', 'theirs'],
    ['get', 'theirs'],
    ['pfadd', 'ours', ...elements],
    ['pfcount', 'ours'],
  ])
  expect<unknown>(moved).toEqual([0, expected])
  redis.run('set theirs', value as string)
  expect<unknown>([redis.run('pfadd theirs', ...elements), redis.run('pfcount theirs')]).toEqual([
    0,
    expected,
  ])
})

test('DUMP and RESTORE move streams with their groups in both directions', async () => {
  const dice = new Dice('stream dump')
  const changes =
    `xadd a 70-*|70-*|9000000000000-* M,V*; xadd a ID|70-* f V|B; xdel a 70-1|70-3|70-9;
    xtrim a maxlen 20; xgroup create a G 0|$; xreadgroup group G C count N streams a >;
    xack a G 70-2; xgroup createconsumer a G C; xadd a 70-* f ${'z'.repeat(16_378)}`.split(';')
  const full = ['xinfo', 'stream', 'a', 'full', 'count', '0']
  const textOf = (reply: unknown) =>
    JSON.stringify(reply).replace(/"(radix-tree-\w+|active-time|lag)",[^,]+,/g, '')
  await peer.send([
    ['hello', '2'],
    ['config', 'set', 'sanitize-dump-payload', 'yes'],
  ])
  for (let round = 0; round < 10 * rounds; round++) {
    const writes = dice.times(dice.pick([0, 30, 150]), () =>
      dice
        .pick(changes)
        .trim()
        .split(' ')
        .flatMap(part => expand(dice, part)),
    )
    await peer.send([['flushall'], ['xgroup', 'create', 'a', 'g', '0', 'mkstream'], ...writes])
    const [payload, expected] = await peer.send([['dump', 'a'], full])
    const redis = new MemoryRedis()
    expect(redis.run('restore a 0', payload as string)).toBe('+OK')
    expect(textOf(redis.send({ command: full }))).toBe(textOf(expected))
    const back = await peer.send([
      ['del', 'a'],
      ['restore', 'a', '0', redis.run('dump a') as string],
      full,
    ])
    expect(textOf(back[2])).toBe(textOf(expected))
  }
  await peer.send([['config', 'set', 'sanitize-dump-payload', 'no']])
})
