/** `struct`: packs values as C would on a little-endian machine with 64 bits. */
import type { Bytes } from '../../store/redis/codec.ts'
import type { HostFunction, Library, Machine, State } from './machine.ts'

interface Item {
  readonly letter: string
  /** 0 for a string of any length. */
  readonly size: number
  readonly alignment: number
  readonly isBigEndian: boolean
}

const defaultSizes = new Map(
  Object.entries({
    b: 1,
    B: 1,
    h: 2,
    H: 2,
    i: 4,
    I: 4,
    l: 8,
    L: 8,
    T: 8,
    f: 4,
    d: 8,
    x: 1,
    c: 1,
    s: 0,
  }),
)
const integerBytesMax = 32
const stepsPerItem = 10

/** Reads the format, which is the first argument. */
function* itemsOf(lua: Machine, L: State): Generator<Item> {
  const [format = ''] = lua.checkString(L, 1).split('\0', 1)
  let isBigEndian = false
  let alignmentMax = 1
  for (const [option] of format.matchAll(/[iIc!]\d+|./gs)) {
    lua.charge(stepsPerItem)
    const letter = option.charAt(0)
    const size = option.length > 1 ? Number(option.slice(1)) : defaultSizes.get(letter)
    if (size !== undefined && size >= 2 ** 31) lua.raise(L, 'integral size overflow')
    if (letter === '<' || letter === '>') isBigEndian = letter === '>'
    else if (letter === '!') {
      alignmentMax = size ?? 8
      if (!Number.isInteger(Math.log2(alignmentMax))) {
        lua.raise(L, `alignment ${alignmentMax} is not a power of 2`)
      }
    } else if (size !== undefined) {
      if (letter !== 'c' && size > integerBytesMax) {
        lua.raise(L, `integral size ${size} is larger than limit of ${integerBytesMax}`)
      }
      const alignment = letter === 'c' ? 1 : Math.min(size || 1, alignmentMax)
      yield { letter, size, alignment, isBigEndian }
    } else if (letter !== ' ') lua.raiseArgument(L, 1, `invalid format option '${letter}'`)
  }
}

/** For an alignment that is no power of two, the masks give what Redis gives. */
function paddingAt(offset: number, { alignment }: Item): number {
  const mask = alignment - 1
  return (alignment - (offset & mask)) & mask
}

/** Numbers that do not fit become what an x86 processor makes of them. */
function toUint64(value: number): bigint {
  if (value >= 2 ** 64) return 0n
  return value >= -(2 ** 63) ? BigInt.asUintN(64, BigInt(Math.trunc(value))) : 2n ** 63n
}

function packNumber({ letter, size, isBigEndian }: Item, value: number): Bytes {
  const buffer = Buffer.alloc(integerBytesMax)
  if (letter === 'f') buffer.writeFloatLE(value)
  else if (letter === 'd') buffer.writeDoubleLE(value)
  else buffer.writeBigUInt64LE(toUint64(value))
  const bytes = buffer.subarray(0, size)
  return (isBigEndian ? bytes.reverse() : bytes).toString('latin1')
}

function unpackNumber({ letter, size, isBigEndian }: Item, bytes: Bytes): number {
  const buffer = Buffer.alloc(integerBytesMax)
  buffer.write(bytes, 'latin1')
  if (isBigEndian) buffer.subarray(0, size).reverse()
  if (letter === 'f') return buffer.readFloatLE()
  if (letter === 'd') return buffer.readDoubleLE()
  const value = buffer.readBigUInt64LE()
  const isSigned = letter === letter.toLowerCase()
  return Number(isSigned ? BigInt.asIntN(8 * Math.min(size, 8), value) : value)
}

const pack: HostFunction = (lua, L) => {
  // Redis reports a missing argument as nil.
  lua.checkPointer(L, 1)
  lua.api.lua_pushnil(L)
  let packed = ''
  let index = 2
  for (const item of itemsOf(lua, L)) {
    packed += '\0'.repeat(paddingAt(packed.length, item))
    if (item.letter === 'x') packed += '\0'
    else if (item.letter === 's') packed += `${lua.checkString(L, index++)}\0`
    else if (item.letter === 'c') {
      const text = lua.checkString(L, index++)
      if (text.length < item.size) lua.raiseArgument(L, index, 'string too short')
      packed += text.slice(0, item.size || text.length)
    } else packed += packNumber(item, lua.api.luaL_checknumber(L, index++))
    lua.checkSize(packed.length)
  }
  lua.pushString(L, packed)
  return 1
}

/** Returns the values, and then the position after them. */
const unpack: HostFunction = (lua, L) => {
  const { api } = lua
  const start = lua.checkPointer(L, 2)
  const length = lua.lastLength
  let at = api.luaL_optinteger(L, 3, 1) - 1
  if (at === -1) lua.raiseArgument(L, 3, 'offset must be 1 or greater')
  const take = (size: number): Bytes => {
    const fits = at >= 0 && size >= 0 && at + size <= length
    if (!fits) lua.raiseArgument(L, 2, 'data string too short')
    at += size
    return lua.read(start + at - size, size)
  }
  const base = api.lua_gettop(L)
  for (const item of itemsOf(lua, L)) {
    lua.needStack(L, 4)
    at += paddingAt(at, item)
    const bytes = take(item.size)
    if (item.letter === 's') {
      const size = lua.heap.subarray(start + at, start + length).indexOf(0)
      if (size < 0) lua.raise(L, 'unfinished string in data')
      lua.pushString(L, take(size + 1).slice(0, -1))
    } else if (item.letter === 'c' && item.size === 0) {
      const hasSize = api.lua_gettop(L) > base && api.lua_isnumber(L, -1)
      if (!hasSize) lua.raise(L, "format 'c0' needs a previous size")
      const size = Math.trunc(api.lua_tonumber(L, -1))
      lua.pop(L)
      lua.pushString(L, take(size))
    } else if (item.letter === 'c') lua.pushString(L, bytes)
    else if (item.letter !== 'x') api.lua_pushnumber(L, unpackNumber(item, bytes))
  }
  api.lua_pushnumber(L, at + 1)
  return api.lua_gettop(L) - base
}

const size: HostFunction = (lua, L) => {
  let bytes = 0
  for (const item of itemsOf(lua, L)) {
    if (item.letter === 's') lua.raiseArgument(L, 1, "option 's' has no fixed size")
    if (item.letter === 'c' && item.size === 0) {
      lua.raiseArgument(L, 1, "option 'c0' has no fixed size")
    }
    bytes += paddingAt(bytes, item) + item.size
  }
  lua.api.lua_pushnumber(L, bytes)
  return 1
}

export const structLibrary: Library = { pack, unpack, size }
