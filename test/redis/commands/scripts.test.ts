import { expect, test } from 'bun:test'
import { MemoryRedis } from './memory.ts'

const evaluate = (redis: MemoryRedis, source: string) => redis.run('eval', source, '0')

test('a script reads and writes bytes, and large numbers reach commands whole', () => {
  const redis = new MemoryRedis()
  const source = `redis.call('zadd', KEYS[1], 1700000000001 * 4096 + 1, ARGV[1])
    return redis.call('zrange', KEYS[1], 0, -1, 'withscores')`
  expect(redis.run('eval', source, '1', 'z', 'a\0\xff')).toEqual(['a\0\xff', '6963200000004097'])
})

test('what a script did before its own error stays', () => {
  const redis = new MemoryRedis()
  const source =
    "redis.call('set', 'k', 'v') redis.call('publish', 'c', 'm')\nredis.call('lpop', 'k')"
  expect(evaluate(redis, source)).toMatch(/^-WRONGTYPE .* script: \w{40}, on @user_script:2\.$/)
  expect([redis.run('get k'), redis.published]).toEqual(['v', ['c m']])
})

test('scripts are rows, which FLUSHALL keeps and no other app sees', () => {
  const redis = new MemoryRedis()
  const sha = redis.run('script load', 'return 7') as string
  redis.run('set k v')
  redis.run('flushall')
  const other = new MemoryRedis()
  expect(other.run(`evalsha ${sha} 0`)).toStartWith('-NOSCRIPT')
  other.run('script flush')
  expect(redis.run(`evalsha ${sha} 0`)).toBe(7)
})

const steps = 'FND_REDIS_MAX_SCRIPT_STEPS'
const memory = 'FND_REDIS_MAX_SCRIPT_MEMORY'

test.each([
  ['while true do end', steps],
  ['while true do pcall(function() while true do end end) end', steps],
  ['local function f() while true do end end while true do xpcall(f, f) end', steps],
  ['while true do coroutine.resume(coroutine.create(function() while true do end end)) end', steps],
  ['local function f() coroutine.wrap(pcall)(f) coroutine.wrap(pcall)(f) end f()', steps],
  ["pcall(string.find, ('a'):rep(200), '.-.-.-.-.-.-b')", steps],
  ["pcall(string.find, ('a'):rep(1e5), ('a'):rep(5e4) .. 'b', 1, true)", steps],
  ["while true do redis.pcall('ping') end", steps],
  ['local t = {} for i = 1, 40 do t = { t, t } end pcall(cjson.encode, t)', steps],
  ["local s = 'x' while true do pcall(function() s = s .. s end) end", memory],
  ["pcall(string.rep, 'x', 1e9)", memory],
  ['local t = {} for i = 1, 40 do t = { t, t } end return t', memory],
])('%s is stopped, and leaves no effects', (source, setting) => {
  const redis = new MemoryRedis({ scriptSteps: 200_000, scriptMemoryBytes: 2 ** 21 })
  const effects = "redis.call('set', 'k', 'v') redis.call('publish', 'c', 'm')"
  expect(evaluate(redis, `${effects} ${source}`)).toEndWith(setting)
  expect([redis.rows.values.size, redis.changed, redis.published]).toEqual([0, [], []])
  expect(evaluate(redis, 'return 1')).toBe(1)
})

test('the scripts of a transaction share the steps', () => {
  const redis = new MemoryRedis({ scriptSteps: 100_000 })
  const script = ['eval', 'for i = 1, 60000 do end', '0']
  expect(redis.send({ transaction: [script] })).toEqual([null])
  expect(JSON.stringify(redis.send({ transaction: [script, script] }))).toContain(steps)
})

test('garbage of earlier scripts does not stop a later one', () => {
  const redis = new MemoryRedis({ scriptMemoryBytes: 2 ** 21 })
  for (let run = 0; run < 100; run++) {
    expect(evaluate(redis, `return #(('x'):rep(100000) .. ${run % 10})`)).toBe(100_001)
  }
})

test.each([
  'x = 1',
  'redis.call = nil',
  'string.rep = nil',
  "rawset(_G, 'x', 1)",
  'setmetatable(_G, nil)',
  "getmetatable('').__index.rep = nil",
  'return io',
  'return os',
  'return loadstring',
  'return getfenv',
  '\x1bLua',
  'local function f() return 1 + f() end return f()',
  "return cmsgpack.unpack(('\\145'):rep(5000))",
  "return cjson.decode(('['):rep(5000))",
])('%j is an error', source => {
  const redis = new MemoryRedis()
  expect(evaluate(redis, source)).toStartWith('-ERR')
  expect(evaluate(redis, "return ('a'):rep(2) .. redis.call('echo', 'b')")).toBe('aab')
})

test('a result that contains itself ends in an error', () => {
  const reply = evaluate(new MemoryRedis(), 'local t = {} t[1] = t return t')
  expect(JSON.stringify(reply)).toContain('reached lua stack limit')
})

test('a count beyond 32 bits becomes the nearest 32-bit integer', () => {
  const evaluate = (source: string) => new MemoryRedis().send({ command: ['eval', source, '0'] }, 2)
  expect(evaluate("return (('aaa'):gsub('a', 'b', 2^31))")).toBe('bbb')
  expect(evaluate('return select(2, pcall(unpack, {}, 1, 2^31))')).toContain('too many results')
})
