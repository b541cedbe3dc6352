/**
 * Builds the globals of scripts from the standard libraries and those of the host. It returns the
 * environment of scripts, and the table behind it, into which `KEYS` and `ARGV` are put.
 */
export const prelude = `
local redis, patterns, cjson, cmsgpack, bit, struct, integers = ...
local error, type, select, setmetatable = error, type, select, setmetatable
local rawset, pcall, sort, rep, floor = rawset, pcall, table.sort, string.rep, math.floor
local nextMatch, random = patterns.nextMatch, redis.random

local views = {}
local function refuse() error('Attempt to modify a readonly table', 2) end
local function readOnly(content)
  local view = setmetatable({}, { __index = content, __newindex = refuse, __metatable = false })
  views[view] = true
  return view
end

string.find, string.match, string.gsub = patterns.find, patterns.match, patterns.gsub
function string.gmatch(text, pattern)
  local offset = 0
  local function advance(nextOffset, ...)
    if nextOffset then offset = nextOffset return ... end
  end
  return function() return advance(nextMatch(text, pattern, offset)) end
end
string.gfind, string.dump = string.gmatch, nil
getmetatable('').__metatable = false

-- The native loops of these two would run without a hook.
function string.rep(text, count) return text == '' and '' or rep(text, count) end
local function less(a, b) return a < b end
function table.sort(list, compare) sort(list, compare or less) end

-- The native functions would cut integers to 32 bits.
local format, sub = string.format, string.sub
local toNumber, widen, match = tonumber, integers.widen, patterns.match
function string.format(...) return format(widen(...)) end
function tonumber(value, base)
  local number = toNumber(value, base)
  if base == nil or number == nil or toNumber(base) == 10 then return number end
  local isNegative, sum = match(value, '%-'), 0
  local digits = toNumber(base) == 16 and match(value, '0[xX](%x+)') or match(value, '%w+')
  for at = 1, #digits do sum = sum * base + toNumber(sub(digits, at, at), base) end
  return sum >= 2^64 and 2^64 or isNegative and sum > 0 and 2^64 - sum or sum
end

function math.random(...)
  local count, low, high = select('#', ...), ...
  if count == 0 then return random() end
  if count > 2 then error('wrong number of arguments', 2) end
  if count == 1 then low, high = 1, low end
  low, high = floor(low), floor(high)
  if low > high then error('bad argument #' .. count .. " to 'random' (interval is empty)", 2) end
  return floor(random() * (high - low + 1)) + low
end
math.randomseed, redis.random, redis.randomseed = redis.randomseed, nil, nil

cjson.null = cjson.decode('null')
redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_ALL = 0, 1, 3
redis.REPL_SLAVE, redis.REPL_REPLICA = 2, 2
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = '7.2.0', 0x070200
function redis.log() end
function redis.set_repl() end
function redis.debug() end
function redis.breakpoint() return false end
function redis.replicate_commands() return true end

local function plainError(isOk, ...)
  local failure = ...
  if not isOk and type(failure) == 'table' and type(failure.err) == 'string' then
    return false, failure.err
  end
  return isOk, ...
end

local globals = {
  redis = readOnly(redis), cjson = readOnly(cjson), cmsgpack = readOnly(cmsgpack),
  bit = readOnly(bit), string = readOnly(string), table = readOnly(table), math = readOnly(math),
  coroutine = readOnly(coroutine), struct = readOnly(struct),
  pcall = function(...) return plainError(pcall(...)) end,
  -- Settings of the collector would outlast the script.
  collectgarbage = function(option)
    if option == nil or option == 'collect' or option == 'count' then
      return collectgarbage(option or 'collect')
    end
    return 0
  end,
  rawset = function(target, key, value)
    if views[target] then error('Attempt to modify a readonly table', 2) end
    return rawset(target, key, value)
  end,
}
for name in ([[
  _VERSION assert error gcinfo getmetatable ipairs next pairs rawequal rawget select
  setmetatable tonumber tostring type unpack xpcall
]]):gmatch('%S+') do globals[name] = _G[name] end

setmetatable(globals, { __index = function(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end })
globals._G = readOnly(globals)
return globals._G, globals
`
