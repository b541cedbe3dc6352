/** Conversions between replies and Lua's values. */

import type { Bytes } from '../../store/redis/codec.ts'
import { adapt, double, error, isList, map, type Reply, set, status, verbatim } from '../reply.ts'
import type { Protocol } from '../types.ts'
import { luaType, type Machine, type State } from './machine.ts'

const deepest = 1000

/** Pushes `{ [name] = value }`. */
export function pushWrapped(lua: Machine, L: State, name: string, value: Reply): void {
  wrap(lua, L, name, () => pushReply(lua, L, value, 2))
}

function wrap(lua: Machine, L: State, name: string, pushValue: () => void): void {
  lua.api.lua_createtable(L, 0, 1)
  lua.pushString(L, name)
  pushValue()
  lua.api.lua_rawset(L, -3)
}

export function pushReply(lua: Machine, L: State, reply: Reply, protocol: Protocol): unknown {
  const { api } = lua
  if (typeof reply === 'string') return lua.pushString(L, reply)
  if (typeof reply !== 'object') return api.lua_pushnumber(L, Number(reply))
  if (reply === null) return protocol === 3 ? api.lua_pushnil(L) : api.lua_pushboolean(L, 0)
  lua.needStack(L, 6)
  if (isList(reply)) {
    api.lua_createtable(L, reply.length, 0)
    for (let index = 0; index < reply.length; index++) {
      pushReply(lua, L, reply[index] ?? null, protocol)
      api.lua_rawseti(L, -2, index + 1)
    }
    return lua.charge(reply.length)
  }
  const adapted = adapt(reply, protocol)
  if (adapted !== reply) return pushReply(lua, L, adapted, protocol)
  switch (reply.type) {
    case 'status':
      return pushWrapped(lua, L, 'ok', reply.value)
    case 'error':
      return pushWrapped(lua, L, 'err', reply.value)
    case 'double':
      return pushWrapped(lua, L, 'double', reply.value)
    case 'map':
    case 'set':
      return wrap(lua, L, reply.type, () => {
        api.lua_createtable(L, 0, 0)
        reply.value.forEach((item, index) => {
          pushReply(lua, L, item, protocol)
          if (reply.type === 'set') api.lua_pushboolean(L, 1)
          if (reply.type === 'set' || index % 2 === 1) api.lua_rawset(L, -3)
        })
      })
    default:
      return api.lua_pushboolean(L, 0)
  }
}

/** A string field of the table at an absolute index. */
export function stringField(lua: Machine, L: State, table: number, name: string) {
  const text = lua.pushField(L, table, name) === luaType.string ? lua.stringAt(L, -1) : undefined
  lua.pop(L)
  return text
}

/** Turns the result of a script into a reply. */
export class ResultReader {
  private readonly lua: Machine
  private readonly protocol: Protocol
  private bytes = 0

  /** `protocol` is the one that the script has chosen, which decides about booleans. */
  constructor(lua: Machine, protocol: Protocol) {
    this.lua = lua
    this.protocol = protocol
  }

  /** A table may appear many times in a result, so the reply can be far larger than the value. */
  private counted(text: Bytes): Bytes {
    this.bytes += text.length + 16
    this.lua.checkSize(this.bytes)
    return text
  }

  /** Converts the value on top of the stack, and pops it. */
  pop(L: State, depth = 0): Reply {
    const { api } = this.lua
    const top = api.lua_gettop(L)
    const reply = this.read(L, top, depth)
    api.lua_settop(L, top - 1)
    return reply
  }

  private read(L: State, index: number, depth: number): Reply {
    const { lua } = this
    const type = lua.api.lua_type(L, index)
    const text = this.counted(type === luaType.string ? lua.stringAt(L, index) : '')
    if (type === luaType.string) return text
    if (type === luaType.number) {
      const value = Math.trunc(lua.api.lua_tonumber(L, index))
      if (Number.isSafeInteger(value)) return value
      return Math.abs(value) < 2 ** 63 ? BigInt(value) : -(2n ** 63n)
    }
    if (type === luaType.boolean) {
      const value = lua.api.lua_toboolean(L, index) !== 0
      if (this.protocol === 3) return { type: 'boolean', value }
      return value ? 1 : null
    }
    if (type !== luaType.table) return null
    if (depth > deepest || !lua.api.lua_checkstack(L, 16))
      return error('ERR reached lua stack limit')
    const typed = this.readTyped(L, index, depth + 1)
    if (typed !== undefined) return typed
    const items: Reply[] = []
    for (;;) {
      lua.api.lua_rawgeti(L, index, items.length + 1)
      if (lua.api.lua_type(L, -1) === luaType.nil) return items
      items.push(this.pop(L, depth + 1))
    }
  }

  /** Reads a table such as `{ ok = 'OK' }`. It may leave values on the stack. */
  private readTyped(L: State, table: number, depth: number): Reply | undefined {
    const { lua } = this
    const has = (name: string, type: number) => lua.pushField(L, table, name) === type
    const text = () => this.counted(lua.stringAt(L, -1))
    if (has('err', luaType.string)) return error(text())
    if (has('ok', luaType.string)) return status(text())
    if (has('double', luaType.number)) return double(lua.api.lua_tonumber(L, -1))
    if (has('big_number', luaType.string)) return { type: 'bigNumber', value: text() }
    if (has('verbatim_string', luaType.table)) {
      const value = stringField(lua, L, lua.api.lua_gettop(L), 'string')
      if (value !== undefined) return verbatim(this.counted(value))
    }
    const isMap = has('map', luaType.table)
    if (!isMap && !has('set', luaType.table)) return undefined
    const items: Reply[] = []
    for (lua.api.lua_pushnil(L); lua.api.lua_next(L, -2);) {
      lua.api.lua_pushvalue(L, -2)
      items.push(this.pop(L, depth))
      if (isMap) items.push(this.pop(L, depth))
      else lua.pop(L)
    }
    return isMap ? map(items) : set(items)
  }
}
