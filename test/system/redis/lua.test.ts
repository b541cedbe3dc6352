/** Scripts give the same results in fnd and in `redis-server`. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import type { Args } from '../../../src/redis/types.ts'
import { MemoryRedis } from '../../redis/commands/memory.ts'
import { Dice, Peer, rounds } from './peer.ts'

const peer = new Peer()
beforeAll(() => peer.start())
afterAll(() => peer.stop())

async function compare(commands: readonly Args[], protocol: 2 | 3 = 2): Promise<void> {
  const redis = new MemoryRedis()
  await peer.send([['flushall'], ['script', 'flush'], ['hello', String(protocol)]])
  const replies = await peer.send(commands)
  commands.forEach((command, index) => {
    const shown = JSON.stringify(command.map(word => word.replace(show, '')))
    expect([shown, redis.send({ command }, protocol)]).toEqual([shown, replies[index] ?? null])
  })
}

/** Defines `show`, which writes values with their types, and tables in the order of their keys. */
const show = `local function one(value)
  if type(value) == 'number' then return value ~= value and 'nan' or ('%.17g'):format(value) end
  if type(value) == 'userdata' then return 'null' end
  if type(value) ~= 'table' then return type(value) .. ':' .. tostring(value) end
  local parts = {}
  for key, item in pairs(value) do parts[#parts + 1] = one(key) .. '=' .. one(item) end
  table.sort(parts)
  return '{' .. table.concat(parts, ',') .. '}'
end
local function show(...) return one({ ... }) end `

function compareRandom(name: string, make: (dice: Dice) => [string, ...string[]]): void {
  test(name, async () => {
    const dice = new Dice(name)
    for (let round = 0; round < rounds; round++) {
      const calls = dice.times(700, () => make(dice))
      await compare(calls.map(([source, ...args]) => ['eval', show + source, '0', ...args]))
    }
  })
}

const text = (dice: Dice, parts: readonly string[], most: number) =>
  dice.times(dice.below(most), () => dice.pick(parts)).join('')

const patternParts = `a b . %a %d %s %W %p %z [ab] [^a] [a-c%d] []] * + - ? ( ) (a) (.-)
  () ^ $ %1 %b() %f[%w] %. % [`.split(/\s+/)

compareRandom('patterns', dice => [
  dice.pick([
    'return show(pcall(string.find, ARGV[1], ARGV[2], tonumber(ARGV[3])))',
    'return show(pcall(string.find, ARGV[1], ARGV[2], tonumber(ARGV[3]), true))',
    'return show(pcall(string.match, ARGV[1], ARGV[2], tonumber(ARGV[3])))',
    'return show(pcall(string.gsub, ARGV[1], ARGV[2], ARGV[4]))',
    'return show(pcall(string.gsub, ARGV[1], ARGV[2], show, tonumber(ARGV[3])))',
    'return show(pcall(string.gsub, ARGV[1], ARGV[2], { a = 1, b = false, ab = {} }))',
    `local all, step = {}, ARGV[1]:gmatch(ARGV[2])
      pcall(function() for i = 1, 5 do all[i] = show(step()) end end)
      return all`,
  ]),
  text(dice, [...'aaabbc1 .()\0\xe9'], 12),
  text(dice, patternParts, 6),
  String(dice.below(12) - 4),
  text(dice, ['x', '%0', '%1', '%2', '%%'], 3),
])

const numbers = `0 1 -1 127 128 255 256 -32 -33 -128 -129 65535 65536 -32769 2^31 -2^31-1 2^32 2^53
  -2^53 0.5 0.1 1/3 1e14 1e15 123456789012345 1e-5 1.5e300 -1234.5678 1700000000001`.split(/\s+/)

compareRandom('integers beyond 32 bits', dice => {
  const number = dice.pick(numbers.filter(one => one !== '1.5e300'))
  const flags = dice.pick(['', '', '-', '+', ' ', '#', '0', '#0', '+0'])
  const size = dice.pick(['', '', '20', '.15', '22.18'])
  const digits = text(dice, [...'0179'], 12)
  return [
    dice.pick([
      `return ('%s %% <%${flags}${size}${dice.pick([...'diuoxX'])}>'):format('a', ${number})`,
      `return string.format('%d', ARGV[1] .. '0')`,
      `return show(tonumber(ARGV[1], ${dice.pick([2, 8, 10, 16])}), tonumber('0x1' .. ARGV[1], 16))`,
      `return show(('abc'):sub(${number}), ('abc'):sub(2, ${number}), ('abc'):byte(1, ${number}))`,
      `return show(('abc'):find('c', ${number}))`,
    ]),
    digits,
  ]
})

function literal(dice: Dice, depth: number): string {
  const items = () => dice.times(dice.below(dice.pick([4, 4, 20])), () => literal(dice, depth + 1))
  const kind = dice.below(depth > 1 ? 4 : 7)
  if (kind === 0) return dice.pick(['true', 'false', 'cjson.null'])
  if (kind === 1) return dice.pick(numbers)
  if (kind === 2) return `'${dice.times(dice.below(5), () => `\\${dice.below(256)}`).join('')}'`
  if (kind === 3) return `('ab'):rep(${dice.pick([0, 15, 16, 128])})`
  if (kind === 6)
    return `{ [${dice.pick(['"k"', '2', '30', '1.5'])}] = ${literal(dice, depth + 1)} }`
  return `{ ${items()} }`
}

compareRandom('encoding with cjson and cmsgpack', dice => [
  `local value = ${literal(dice, 0)}
  local packed, ok, json = cmsgpack.pack(value, 1), pcall(cjson.encode, value)
  return { packed, json, show(cmsgpack.unpack(packed)), show(cmsgpack.unpack_one(packed)),
    ok and show(cjson.decode(json)) }`,
])

const jsonParts =
  String.raw`{ } [ ] , : "a" "a": {"k": [1, 1 -2.5e3 - true null nul " "\n\/" "\u00e9"
  "\ud83d\ude00" "\ud83d" "\x" 0x1f x`.split(/\s+/)

compareRandom('decoding with cjson and cmsgpack', dice =>
  dice.below(2)
    ? ['return show(pcall(cjson.decode, ARGV[1]))', text(dice, [...jsonParts, ' '], 6)]
    : [
        'return show(pcall(cmsgpack.unpack, ARGV[1]))',
        text(
          dice,
          [...'\0\x01\x81\x92\xa1\xc0\xc1\xc3\xc4\xca\xcc\xcd\xcf\xd0\xd1\xd9\xdc\xff'],
          12,
        ),
      ],
)

compareRandom('bit', dice => {
  const name = dice.pick('tobit bnot bswap band bor bxor lshift rshift arshift rol ror'.split(' '))
  const [a, b] = [dice.pick(numbers), dice.pick(numbers)]
  return [`return { bit.${name}(${a}, ${b}), bit.tohex(${a}, ${dice.below(20) - 10}) }`]
})

const structOptions = 'b B h H l L T i I i3 I7 f d x s c c2 Bc0 < > ! !2 !3 i40 ?'.split(' ')

compareRandom('struct', dice => {
  const values = dice.times(4, () => dice.pick(['0', '3', '-2', '1.5', '70000', '-2^40', '2^63']))
  const packed = `struct.pack(ARGV[1], ${values.join()})`
  return [
    dice.pick([
      `return ${packed}`,
      `return show(struct.unpack(ARGV[1], ${packed}))`,
      `return show(struct.unpack(ARGV[1], 'ab' .. ARGV[2], ${dice.below(4)}))`,
      'return (struct.size(ARGV[1]))',
    ]),
    text(dice, structOptions, 7),
    text(dice, ['\0', '\x02', 'a', '\xff'], 40),
  ]
})

const scripts = String.raw`return { 1, 2.9, -2.9, 'a', true, false, { 1, { 2 } }, nil, 5 }
return 2^62
return { ok = 'FINE' }
return { err = 'MY error' }
return { { double = 1.5 }, { map = { a = 1 } }, { set = { a = true } }, { big_number = '12' } }
return { redis.status_reply('A'), redis.error_reply('B c') }
return { redis.error_reply('d'), redis.error_reply() }
return { redis.sha1hex(''), redis.sha1hex('a\0'), KEYS, ARGV, _VERSION, 10 / 2 .. '' }
return { redis.call('set', 'k', 1.5), redis.call('get', 'k'), redis.call('get', 'none') }
return redis.call('lpush', 'k', 1)
return redis.pcall('lpush', 'k', 1)
return { pcall(redis.call, 'lpush', 'k', 1) }
return redis.call('nothing')
return redis.call('get')
return redis.call()
return redis.call('get', {})
return redis.call('eval', 'return 1', 0)
redis.call('zadd', 'z', 1.5, 'a') return redis.call('zrange', 'z', 0, -1, 'withscores')
redis.setresp(3) return { redis.call('zrange', 'z', 0, -1, 'withscores'), true, false }
redis.setresp(3) redis.call('hset', 'h', 'a', 1) return redis.call('hgetall', 'h')
redis.setresp(3) redis.call('sadd', 's', 'a') return redis.call('smembers', 's')
redis.setresp(3) return { 1, redis.call('get', 'none') }
redis.setresp(4)
error('plain')
error({ err = 'MY table' })
local t = nil return t.x
return missing
x = 1
return (
math.randomseed(7) return { math.random(100), math.random(5, 9), tostring(math.random()) }
local t = { 3, 1, 2 } table.sort(t) table.insert(t, 1, 0) return { table.concat(t, ','), unpack(t) }
return { ('%5.2f %q %x'):format(1.5, 'a', 255), tonumber('0x10'), tostring(1e15), math.floor(-1.5) }
return coroutine.wrap(function() coroutine.yield(redis.call('get', 'k')) end)()
redis.log(redis.LOG_DEBUG, 'x') return redis.replicate_commands()`.split('\n')

test.each([2, 3] as const)('results, errors and the redis table in RESP%d', protocol => {
  const write = "return redis.call('del', 'k')"
  const others = [
    ['eval_ro', write, '0'],
    ['eval', `#!lua flags=no-writes\n${write}`, '0'],
    ['eval_ro', '#!lua\nreturn 1', '0'],
    ['eval', '#!lua flags=wrong\nreturn 1', '0'],
    ['eval', 'return 1', '2', 'a'],
    ['eval', 'return 1', '-1'],
    ['evalsha', 'f'.repeat(40), '0'],
    ['script', 'load', 'return 1'],
    ['script', 'exists', 'e0e1f9fabfc9d4800c877a703b823ac0578ff8db', 'none'],
    ['script', 'kill'],
    ['script', 'wrong'],
  ]
  return compare([...scripts.map(source => ['eval', source, '1', 'a', 'b']), ...others], protocol)
})
