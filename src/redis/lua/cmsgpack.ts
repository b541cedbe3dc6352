/** `cmsgpack`. As in Redis, it knows neither the binary nor the extension types. */

import type { Bytes } from '../../store/redis/codec.ts'
import { uint32, uint64 } from '../data/encoding.ts'
import { measureArray } from './cjson.ts'
import { type HostFunction, type Library, luaType, type Machine, type State } from './machine.ts'

const byte = String.fromCharCode
/** Deeper tables are packed as nil. */
const deepestPacked = 16
const deepestUnpacked = 1000

function packNumber(value: number): Bytes {
  if (!Number.isInteger(value) || value >= 2 ** 63 || value < -(2 ** 63)) {
    const isSingle = Math.fround(value) === value
    const buffer = Buffer.alloc(isSingle ? 4 : 8)
    if (isSingle) buffer.writeFloatBE(value)
    else buffer.writeDoubleBE(value)
    return (isSingle ? '\xca' : '\xcb') + buffer.toString('latin1')
  }
  if (value >= -32 && value < 128) return byte(value & 255)
  const needed = value < 0 ? -2 * value - 1 : value
  const order = [2 ** 8, 2 ** 16, 2 ** 32, Infinity].findIndex(limit => needed < limit)
  return byte((value < 0 ? 0xd0 : 0xcc) + order) + uint64(BigInt(value)).slice(-(1 << order))
}

/** The header of a string, array or map. `wide` is the tag for a length of 16 bits. */
function header(length: number, short: number, shortLimit: number, wide: number): Bytes {
  if (length < shortLimit) return byte(short + length)
  if (length < 256 && wide === 0xda) return byte(0xd9, length)
  return length < 2 ** 16 ? byte(wide, length >> 8, length & 255) : byte(wide + 1) + uint32(length)
}

function packTable(lua: Machine, L: State, table: number, depth: number): Bytes {
  const { api } = lua
  lua.needStack(L, 6)
  const array = measureArray(lua, L, table)
  const top = api.lua_gettop(L)
  let body = ''
  let count = 0
  if (array && array.count === array.largest) {
    for (; count < array.count; lua.pop(L)) {
      api.lua_rawgeti(L, table, ++count)
      body += pack(lua, L, top + 1, depth)
      lua.checkSize(body.length)
    }
    return header(count, 0x90, 16, 0xdc) + body
  }
  for (api.lua_pushnil(L); api.lua_next(L, table); lua.pop(L), count++) {
    body += pack(lua, L, top + 1, depth) + pack(lua, L, top + 2, depth)
    lua.checkSize(body.length)
  }
  return header(count, 0x80, 16, 0xde) + body
}

function pack(lua: Machine, L: State, index: number, depth: number): Bytes {
  lua.charge(4)
  const type = lua.api.lua_type(L, index)
  if (type === luaType.number) return packNumber(lua.api.lua_tonumber(L, index))
  if (type === luaType.boolean) return lua.api.lua_toboolean(L, index) ? '\xc3' : '\xc2'
  if (type === luaType.table && depth < deepestPacked) return packTable(lua, L, index, depth + 1)
  if (type !== luaType.string) return '\xc0'
  const text = lua.stringAt(L, index)
  return header(text.length, 0xa0, 32, 0xda) + text
}

/** Reads from Lua's memory, where the argument keeps the input alive. */
class Unpacker {
  at: number
  readonly end: number
  private readonly lua: Machine
  private readonly L: State

  constructor(lua: Machine, L: State, at: number, end: number) {
    this.lua = lua
    this.L = L
    this.at = at
    this.end = end
  }

  private skip(length: number): number {
    if (length > this.end - this.at) this.lua.raise(this.L, 'Missing bytes in input.')
    this.at += length
    return this.at - length
  }

  private uint(length: number): number {
    const { heap } = this.lua
    const at = this.skip(length)
    if (length === 1) return heap[at] as number
    return length === 8 ? Number(heap.readBigInt64BE(at)) : heap.readUIntBE(at, length)
  }

  private number(tag: number): number {
    const { heap } = this.lua
    if (tag === 0xca) return heap.readFloatBE(this.skip(4))
    if (tag === 0xcb) return heap.readDoubleBE(this.skip(8))
    const length = 1 << (tag & 3)
    return tag < 0xd0 || length === 8
      ? this.uint(length)
      : heap.readIntBE(this.skip(length), length)
  }

  private table(count: number, isMap: boolean, depth: number): void {
    const { lua, L } = this
    if (depth > deepestUnpacked) lua.raise(L, 'Too many nested tables in input.')
    lua.api.lua_createtable(L, 0, 0)
    for (let index = 1; index <= count; index++) {
      this.value(depth + 1)
      if (isMap) {
        this.value(depth + 1)
        lua.api.lua_rawset(L, -3)
      } else lua.api.lua_rawseti(L, -2, index)
    }
  }

  value(depth: number): unknown {
    const { lua, L } = this
    const { api } = lua
    lua.charge(2)
    lua.needStack(L, 4)
    const tag = this.uint(1)
    if (tag < 0x80 || tag >= 0xe0) return api.lua_pushnumber(L, (tag << 24) >> 24)
    if (tag < 0xa0) return this.table(tag & 15, tag < 0x90, depth)
    if (tag >= 0xdc) return this.table(this.uint(tag & 1 ? 4 : 2), tag >= 0xde, depth)
    if (tag < 0xc0 || tag >= 0xd9) {
      const length = tag < 0xc0 ? tag & 31 : this.uint(1 << (tag - 0xd9))
      return api.lua_pushlstring(L, this.skip(length), length)
    }
    if (tag === 0xc0) return api.lua_pushnil(L)
    if (tag === 0xc2 || tag === 0xc3) return api.lua_pushboolean(L, tag & 1)
    if (tag >= 0xca && tag <= 0xd3) return api.lua_pushnumber(L, this.number(tag))
    return lua.raise(L, 'Bad data format in input.')
  }
}

/** Unpacks all values, or up to `limit` and then gives the next offset before them. */
function unpack(lua: Machine, L: State, limit: number, offset: number): number {
  const { api } = lua
  const start = lua.checkPointer(L, 1)
  const length = lua.lastLength
  if (offset < 0 || limit < 0) {
    lua.raise(L, `Invalid request to unpack with offset of ${offset} and limit of ${length}.`)
  }
  if (offset > length) lua.raise(L, `Start offset ${offset} greater than input length ${length}.`)
  api.lua_settop(L, 1)
  const isAll = limit === 0 && offset === 0
  const unpacker = new Unpacker(lua, L, start + offset, start + length)
  let count = 0
  for (; unpacker.at < unpacker.end && (isAll || count < limit); count++) unpacker.value(0)
  if (isAll) return count
  api.lua_pushnumber(L, unpacker.at === unpacker.end ? -1 : unpacker.at - start)
  api.lua_insert(L, 2)
  return count + 1
}

const packAll: HostFunction = (lua, L) => {
  const count = lua.api.lua_gettop(L)
  if (count === 0) lua.raiseArgument(L, 0, 'MessagePack pack needs input.')
  let packed = ''
  for (let index = 1; index <= count; index++) {
    packed += pack(lua, L, index, 0)
    lua.checkSize(packed.length)
  }
  lua.pushString(L, packed)
  return 1
}

export const cmsgpackLibrary: Library = {
  pack: packAll,
  unpack: (lua, L) => unpack(lua, L, 0, 0),
  unpack_one: (lua, L) => unpack(lua, L, 1, lua.api.luaL_optinteger(L, 2, 0)),
  unpack_limit: (lua, L) =>
    unpack(lua, L, Math.trunc(lua.api.luaL_checknumber(L, 2)), lua.api.luaL_optinteger(L, 3, 0)),
}
