/** The commands that the leader executes, without their code. */
import { error, type Reply } from './reply.ts'
import type { Args } from './types.ts'

export interface CommandInfo {
  readonly name: string
  readonly group: string
  /** The number of words with the name. A negative number is a minimum. */
  readonly arity: number
  readonly flags: readonly string[]
  readonly firstKey: number
  readonly lastKey: number
  readonly keyStep: number
}

const flagNames: Record<string, string> = {
  r: 'readonly',
  w: 'write',
  m: 'denyoom',
  b: 'blocking',
  s: 'noscript',
  k: 'movablekeys',
}

/** Each entry is: name, arity, flags, and the first key, last key and step unless they are 1. */
const groups: Record<string, string> = {
  string: `append 3 wm, decr 2 wm, decrby 3 wm, get 2 r, getdel 2 w, getex -2 w, getrange 4 r,
    getset 3 wm, incr 2 wm, incrby 3 wm, incrbyfloat 3 wm, lcs -3 r 1 2, mget -2 r 1 -1,
    mset -3 wm 1 -1 2, msetnx -3 wm 1 -1 2, psetex 4 wm, set -3 wm, setex 4 wm, setnx 3 wm,
    setrange 4 wm, strlen 2 r, substr 4 r`,
  bitmap: `bitcount -2 r, bitfield -2 wm, bitfield_ro -2 r, bitop -4 wm 2 -1, bitpos -3 r,
    getbit 3 r, setbit 4 wm`,
  hyperloglog: 'pfadd -2 wm, pfcount -2 r 1 -1, pfmerge -2 wm 1 -1',
  generic: `copy -3 wm 1 2, del -2 w 1 -1, dump 2 r, exists -2 r 1 -1, expire -3 w, expireat -3 w,
    expiretime 2 r, keys 2 r 0, move 3 w, persist 2 w, pexpire -3 w, pexpireat -3 w,
    pexpiretime 2 r, pttl 2 r, randomkey 1 r 0, rename 3 w 1 2, renamenx 3 w 1 2, restore -4 wm,
    scan -2 r 0, sort -2 wmk, sort_ro -2 rk, touch -2 r 1 -1, ttl 2 r, type 2 r, unlink -2 w 1 -1`,
  hash: `hdel -3 w, hexists 3 r, hget 3 r, hgetall 2 r, hincrby 4 wm, hincrbyfloat 4 wm, hkeys 2 r,
    hlen 2 r, hmget -3 r, hmset -4 wm, hrandfield -2 r, hscan -3 r, hset -4 wm, hsetnx 4 wm,
    hstrlen 3 r, hvals 2 r`,
  list: `blmove 6 wmb 1 2, blmpop -5 wbk 0, blpop -3 wb 1 -2, brpop -3 wb 1 -2,
    brpoplpush 4 wmb 1 2, lindex 3 r, linsert 5 wm, llen 2 r, lmove 5 wm 1 2, lmpop -4 wk 0,
    lpop -2 w, lpos -3 r, lpush -3 wm, lpushx -3 wm, lrange 4 r, lrem 4 w, lset 4 wm, ltrim 4 w,
    rpop -2 w, rpoplpush 3 wm 1 2, rpush -3 wm, rpushx -3 wm, fnd.lscan -3 r`,
  set: `sadd -3 wm, scard 2 r, sdiff -2 r 1 -1, sdiffstore -3 wm 1 -1, sinter -2 r 1 -1,
    sintercard -3 rk 0, sinterstore -3 wm 1 -1, sismember 3 r, smembers 2 r, smismember -3 r,
    smove 4 w 1 2, spop -2 w, srandmember -2 r, srem -3 w, sscan -3 r, sunion -2 r 1 -1,
    sunionstore -3 wm 1 -1`,
  'sorted-set': `bzmpop -5 wbk 0, bzpopmax -3 wb 1 -2, bzpopmin -3 wb 1 -2, zadd -4 wm, zcard 2 r,
    zcount 4 r, zdiff -3 rk 0, zdiffstore -4 wmk, zincrby 4 wm, zinter -3 rk 0, zintercard -3 rk 0,
    zinterstore -4 wmk, zlexcount 4 r, zmpop -4 wk 0, zmscore -3 r, zpopmax -2 w, zpopmin -2 w,
    zrandmember -2 r, zrange -4 r, zrangebylex -4 r, zrangebyscore -4 r, zrangestore -5 wm 1 2,
    zrank -3 r, zrem -3 w, zremrangebylex 4 w, zremrangebyrank 4 w, zremrangebyscore 4 w,
    zrevrange -4 r, zrevrangebylex -4 r, zrevrangebyscore -4 r, zrevrank -3 r, zscan -3 r,
    zscore 3 r, zunion -3 rk 0, zunionstore -4 wmk`,
  stream: `xack -4 w, xadd -5 wm, xautoclaim -6 w, xclaim -6 w, xdel -3 w, xgroup -2 w 2 2,
    xinfo -2 r 2 2, xlen 2 r, xpending -3 r, xrange -4 r, xread -4 rbk 0, xreadgroup -7 wbk 0,
    xrevrange -4 r, xsetid -3 wm, xtrim -4 w`,
  scripting: `eval -3 sk 0, eval_ro -3 rsk 0, evalsha -3 sk 0, evalsha_ro -3 rsk 0, script -2 s 0`,
  server: `dbsize 1 r 0, flushall -1 w 0, flushdb -1 w 0, info -1 - 0, memory -2 r 0, swapdb 3 w 0,
    time 1 - 0, fnd.events -1 w 0`,
  connection: 'echo 2 - 0, ping -1 - 0, select 2 - 0',
  pubsub: 'publish 3 - 0, spublish 3 -',
  transactions: 'unwatch 1 s 0',
}

function parseEntry(group: string, entry: string): [string, CommandInfo] {
  const [name = '', arity, letters = '', ...keys] = entry.trim().split(' ')
  const [firstKey = 1, lastKey = firstKey, keyStep = Math.min(firstKey, 1)] = keys.map(Number)
  const flags = [...letters].flatMap(letter => flagNames[letter] ?? [])
  return [name, { name, group, arity: Number(arity), flags, firstKey, lastKey, keyStep }]
}

/** The key is the name in lower case. */
export const commandTable: ReadonlyMap<string, CommandInfo> = new Map(
  Object.entries(groups).flatMap(([group, entries]) =>
    entries.split(',').map(entry => parseEntry(group, entry)),
  ),
)

const lowerCaseNames = new Map(commandTable.keys().map(name => [name.toUpperCase(), name]))

/** A command's name in lower case. The table's own string is cheaper to look up than a new one. */
export function nameOf(args: Args): string {
  const word = args[0] ?? ''
  return lowerCaseNames.get(word) ?? word.toLowerCase()
}

export function fitsArity(arity: number, words: number): boolean {
  return arity < 0 ? words >= -arity : words === arity
}

/** Whether the command may wait for a key. `name` is in lower case. */
export function isBlocking(name: string, args: Args): boolean {
  if (!commandTable.get(name)?.flags.includes('blocking')) return false
  return !name.startsWith('xread') || args.some(arg => /^block$/i.test(arg))
}

/** The error for an unknown command or a wrong number of arguments. */
export function checkCommand(args: Args): Reply | undefined {
  const name = args[0] ?? ''
  const info = commandTable.get(name.toLowerCase())
  if (info !== undefined) {
    if (fitsArity(info.arity, args.length)) return undefined
    return error(`ERR wrong number of arguments for '${info.name}' command`)
  }
  let shown = ''
  for (const arg of args.slice(1)) {
    if (shown.length < 128) shown += `'${arg.slice(0, 128 - shown.length)}' `
  }
  return error(`ERR unknown command '${name.slice(0, 128)}', with args beginning with: ${shown}`)
}
