/** Connections that change their databases get the same replies from fnd and `redis-server`. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import type { Args } from '../../../src/redis/types.ts'
import { parseValue, type Value } from '../../redis/commands/memory.ts'
import { openService } from '../../redis/server/in-process.ts'
import { Dice, Peer, rounds } from './peer.ts'

const peer = new Peer()
beforeAll(() => peer.start())
afterAll(() => peer.stop())

const script = `local before = redis.call('incr', 'n')
redis.pcall('select', ARGV[1])
return { before, redis.call('incr', 'n'), redis.call('dbsize') }`

/** `D` is a database, `K` a key and `V` a value. */
const plain = `select D; select D; set K V; set K V px 900000000; get K; get K; mget a b; incr n;
  rpush l V V; lrange l 0 -1; del K; move K|l D; copy K|l K|l db D replace; dbsize; keys *;
  scan 0 count 1000; info keyspace; client info; eval SCRIPT 0 D; exists K; config get databases`
/** Unlike Redis, fnd also aborts a transaction whose watched key was missing before these. */
const wholesale = 'swapdb D D; swapdb D D; flushdb; flushall'

function generate(dice: Dice, templates: string): Args {
  const words: Record<string, () => string> = {
    D: () => dice.pick(['0', '0', '1', '1', '2', '15', '16', '-1', 'one', '01', '2147483648']),
    K: () => dice.pick(['a', 'b']),
    V: () => String(dice.below(1000)),
    SCRIPT: () => script,
  }
  const parts = dice.pick(templates.split(';')).trim().split(' ')
  return parts.map(part => dice.pick(part.split('|'))).map(word => words[word]?.() ?? word)
}

function pipelineOf(dice: Dice, templates: string): Args[] {
  const some = (from: string) => dice.times(1 + dice.below(5), () => generate(dice, from))
  // In fnd, the `INFO` of a transaction describes its end.
  const queued = some(templates.replace(/watch K;|info keyspace;/g, ''))
  if (dice.below(8) === 0) queued.push(['unknown'])
  const transaction = [['multi'], ...queued, [dice.below(6) ? 'exec' : 'discard']]
  return [...some(templates), ...(dice.below(2) ? transaction : []), ...some(templates)]
}

/** Leaves out what describes the server, and the order of keys. */
function normalize(value: Value): unknown {
  if (typeof value === 'string') return / db=\d+/.exec(value)?.[0] ?? value.replace(/,avg_.*/g, '')
  if (!Array.isArray(value)) return value
  const areKeys = value.every(item => /^[abln]$/.test(String(item)))
  return (areKeys ? value.toSorted() : value).map(normalize)
}

function parseAll(text: string): Value[] {
  const values: Value[] = []
  for (let next = parseValue(text); next; next = parseValue(text, next[1])) values.push(next[0])
  return values
}

test.each([
  ['watches', `watch K; watch K; ${plain}`],
  ['flushes and swaps', `${plain}; ${plain}; ${wholesale}`],
])('pipelines, transactions and scripts with %s', async (name, templates) => {
  for (let round = 0; round < rounds; round++) {
    const dice = new Dice(`${name} ${round}`)
    await using service = await openService()
    await peer.send([['flushall']])
    const open = async () => ({ ours: await service.connect('a'), theirs: await peer.connect() })
    const clients = await Promise.all(dice.times(3, open))
    // A connection whose first `SELECT` is refused differs on purpose.
    for (const { ours } of clients) await ours.call('select 0')
    for (let step = 0; step < 300; step++) {
      const { ours, theirs } = dice.pick(clients)
      const commands = pipelineOf(dice, templates)
      const describe = (replies: Value[]) =>
        replies.map((reply, at) => JSON.stringify([round, step, commands[at], normalize(reply)]))
      const got = parseAll((await ours.call(...commands)) ?? '')
      expect(describe(got)).toEqual(describe(await peer.send(commands, theirs)))
    }
    for (const { theirs } of clients) theirs.destroy()
    expect(service.faults).toEqual([])
  }
})
