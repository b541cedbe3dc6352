/** `cjson` with its default settings. `cjson.null` is a light userdata. */
import type { Bytes } from '../../store/redis/codec.ts'
import { type Library, luaType, type Machine, type State } from './machine.ts'

const deepest = 1000

/** C's `%.14g`. */
function formatNumber(value: number): string {
  if (Number.isInteger(value) && Math.abs(value) < 1e14) {
    return Object.is(value, -0) ? '-0' : String(value)
  }
  // C rounds an exact half to the even digit, and JavaScript rounds it up.
  const tie = /^(-?\d\.\d{12}[02468])50{25}(e.*)/.exec(value.toExponential(39))
  const rounded = tie ? `${tie[1]}${tie[2]}` : value.toExponential(13)
  const [digits, power = ''] = rounded.split('e')
  const exponent = Number(power)
  if (exponent >= -4 && exponent < 14) return String(Number(`${digits}e${exponent}`))
  return `${Number(digits)}e${power.replace(/\b\d$/, '0$&')}`
}

function quote(text: Bytes): Bytes {
  return JSON.stringify(text).replaceAll('/', '\\/').replaceAll('\x7f', '\\u007f')
}

/**
 * The number of entries and the largest key of a table whose keys are all positive integers.
 * Counts as a step for each key.
 */
export function measureArray(lua: Machine, L: State, table: number) {
  const { api } = lua
  let [count, largest] = [0, 0]
  for (api.lua_pushnil(L); api.lua_next(L, table); count++) {
    const key = api.lua_type(L, -2) === luaType.number ? api.lua_tonumber(L, -2) : 0
    const isIndex = Number.isInteger(key) && key >= 1
    lua.pop(L, isIndex ? 1 : 2)
    lua.charge(1)
    if (!isIndex) return undefined
    largest = Math.max(largest, key)
  }
  return { count, largest }
}

function encodeTable(lua: Machine, L: State, depth: number): Bytes {
  const { api } = lua
  if (depth > deepest) lua.raise(L, `Cannot serialise, excessive nesting (${depth})`)
  lua.needStack(L, 6)
  const table = api.lua_gettop(L)
  const { count, largest } = measureArray(lua, L, table) ?? { count: 0, largest: 0 }
  if (largest > 2 * count && largest > 10) {
    lua.raise(L, 'Cannot serialise table: excessively sparse array')
  }
  let text = ''
  const add = (prefix: Bytes) => {
    text += (text === '' ? prefix : `,${prefix}`) + encode(lua, L, depth)
    lua.checkSize(text.length)
    lua.pop(L)
  }
  for (let index = 1; index <= largest; index++) {
    api.lua_rawgeti(L, table, index)
    add('')
  }
  if (largest > 0) return `[${text}]`
  for (api.lua_pushnil(L); api.lua_next(L, table);) {
    const type = api.lua_type(L, -2)
    if (type === luaType.string) add(`${quote(lua.stringAt(L, -2))}:`)
    else if (type === luaType.number) add(`"${encodeNumber(lua, L, -2)}":`)
    else
      lua.raise(L, `Cannot serialise ${lua.typeName(L, -2)}: table key must be a number or string`)
  }
  return `{${text}}`
}

function encodeNumber(lua: Machine, L: State, index: number): Bytes {
  const value = lua.api.lua_tonumber(L, index)
  if (!Number.isFinite(value)) lua.raise(L, 'Cannot serialise number: must not be NaN or Inf')
  return formatNumber(value)
}

/** Encodes the value on top of the stack. */
function encode(lua: Machine, L: State, depth: number): Bytes {
  lua.charge(4)
  switch (lua.api.lua_type(L, -1)) {
    case luaType.nil:
    case luaType.lightUserdata:
      return 'null'
    case luaType.boolean:
      return lua.api.lua_toboolean(L, -1) ? 'true' : 'false'
    case luaType.number:
      return encodeNumber(lua, L, -1)
    case luaType.string:
      return quote(lua.stringAt(L, -1))
    case luaType.table:
      return encodeTable(lua, L, depth + 1)
    default:
      return lua.raise(L, `Cannot serialise ${lua.typeName(L, -1)}: type not supported`)
  }
}

const punctuation: Record<string, string> = {
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ':': 'T_COLON',
  ',': 'T_COMMA',
  '': 'T_END',
  '\0': 'T_END',
}
const escapes: Record<string, string> = { b: '\b', t: '\t', n: '\n', f: '\f', r: '\r' }
const numberPattern = /[+-]?(?:0x[\da-f]+|(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?|inf(?:inity)?|nan)/iy
const plainPattern = /[^"\\\0]*/y
const unicodePattern = /\\ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|\\u(?!d[89a-f])[\da-f]{4}/iy

/** Tokens have cjson's names, which appear in its errors. A token with a value pushes it. */
class Decoder {
  private readonly lua: Machine
  private readonly L: State
  private readonly text: Bytes
  private at = 0
  private tokenStart = 0

  constructor(lua: Machine, L: State, text: Bytes) {
    this.lua = lua
    this.L = L
    this.text = text
  }

  private take(pattern: RegExp): Bytes | undefined {
    pattern.lastIndex = this.at
    if (!pattern.test(this.text)) return undefined
    const start = this.at
    this.at = pattern.lastIndex
    return this.text.slice(start, this.at)
  }

  /** Returns an error's text in place of the token. */
  private readString(): string {
    let value = ''
    for (this.at++; ;) {
      value += this.take(plainPattern)
      this.lua.charge(1)
      if (this.text[this.at] === '"') break
      const start = this.tokenStart
      this.tokenStart = this.at
      if (this.text[this.at] !== '\\') return 'unexpected end of string'
      const letter = this.text.charAt(this.at + 1)
      if (letter === 'u') {
        const escaped = this.take(unicodePattern)
        if (escaped === undefined) return 'invalid unicode escape code'
        value += Buffer.from(JSON.parse(`"${escaped.toLowerCase()}"`) as string).toString('latin1')
      } else if (/["\\/btnfr]/.test(letter)) {
        value += escapes[letter] ?? letter
        this.at += 2
      } else return 'invalid escape code'
      this.tokenStart = start
    }
    this.at++
    this.lua.pushString(this.L, value)
    return 'T_STRING'
  }

  next(): string {
    const { lua, L, text } = this
    lua.charge(4)
    let first = text.charAt(this.at)
    while (first === ' ' || first === '\n' || first === '\t' || first === '\r') {
      first = text.charAt(++this.at)
    }
    this.tokenStart = this.at
    if (first === '"') return this.readString()
    const token = punctuation[first]
    if (token !== undefined) {
      this.at++
      return token
    }
    const word = ['true', 'false', 'null'].find(each => text.startsWith(each, this.at))
    if (word !== undefined) {
      this.at += word.length
      if (word === 'null') lua.api.lua_pushlightuserdata(L, 0)
      else lua.api.lua_pushboolean(L, Number(word === 'true'))
      return word === 'null' ? 'T_NULL' : 'T_BOOLEAN'
    }
    const number = first === '.' ? undefined : this.take(numberPattern)
    if (number === undefined) return /[+-]/.test(first) ? 'invalid number' : 'invalid token'
    const size = /inf/i.test(number) ? Infinity : Number(number.replace(/^[+-]/, ''))
    lua.api.lua_pushnumber(L, first === '-' ? -size : size)
    return 'T_NUMBER'
  }

  fail(expected: string, found: string): never {
    const where = `at character ${this.tokenStart + 1}`
    return this.lua.raise(this.L, `Expected ${expected} but found ${found} ${where}`)
  }

  /** Completes the value that begins with `first`. */
  value(first: string, depth: number): void {
    const { lua, L } = this
    if (first === 'T_STRING' || first === 'T_NUMBER' || first === 'T_BOOLEAN') return
    if (first === 'T_NULL') return
    const isObject = first === 'T_OBJ_BEGIN'
    if (!isObject && first !== 'T_ARR_BEGIN') this.fail('value', first)
    if (depth > deepest) {
      lua.raise(L, `Found too many nested data structures (${depth}) at character ${this.at}`)
    }
    lua.needStack(L, 6)
    lua.api.lua_createtable(L, 0, 0)
    const end = isObject ? 'T_OBJ_END' : 'T_ARR_END'
    let token = this.next()
    if (token === end) return
    for (let index = 1; ; index++) {
      if (isObject) {
        if (token !== 'T_STRING') this.fail('object key string', token)
        token = this.next()
        if (token !== 'T_COLON') this.fail('colon', token)
        token = this.next()
      }
      this.value(token, depth + 1)
      if (isObject) lua.api.lua_rawset(L, -3)
      else lua.api.lua_rawseti(L, -2, index)
      token = this.next()
      if (token === end) return
      if (token !== 'T_COMMA') this.fail(`comma or ${isObject ? 'object' : 'array'} end`, token)
      token = this.next()
    }
  }
}

function checkOneArgument(lua: Machine, L: State): void {
  if (lua.api.lua_gettop(L) !== 1) lua.raiseArgument(L, 1, 'expected 1 argument')
}

export const cjsonLibrary: Library = {
  encode(lua, L) {
    checkOneArgument(lua, L)
    lua.pushString(L, encode(lua, L, 0))
    return 1
  },
  decode(lua, L) {
    checkOneArgument(lua, L)
    const text = lua.checkString(L, 1)
    if (text.length >= 2 && (text[0] === '\0' || text[1] === '\0')) {
      lua.raise(L, 'JSON parser does not support UTF-16 or UTF-32')
    }
    const decoder = new Decoder(lua, L, text)
    decoder.value(decoder.next(), 1)
    const last = decoder.next()
    return last === 'T_END' ? 1 : decoder.fail('the end', last)
  },
}
