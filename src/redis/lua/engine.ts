/** Compiles and runs the scripts of one app. */
import { createHash } from 'node:crypto'
import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from '../data/failure.ts'
import { error, formatDouble, isList, type Reply } from '../reply.ts'
import type { Args, ExecutionLimits, Protocol } from '../types.ts'
import { bitLibrary } from './bit.ts'
import { cjsonLibrary } from './cjson.ts'
import { cmsgpackLibrary } from './cmsgpack.ts'
import { integerLibrary } from './integers.ts'
import { type Library, luaType, Machine, registryIndex, type State } from './machine.ts'
import { patternLibrary } from './patterns.ts'
import { prelude } from './prelude.ts'
import { structLibrary } from './struct.ts'
import { pushReply, pushWrapped, ResultReader, stringField } from './values.ts'

export function sha1(text: Bytes): string {
  return createHash('sha1').update(text, 'latin1').digest('hex')
}

/** What the scripts of one request have used. They share the limits. */
export interface Budget {
  readonly limits: ExecutionLimits
  readonly deadlineMs: number
  steps: number
}

export interface Invocation {
  readonly keys: Args
  readonly args: Args
  call(args: Args): Reply
  random(): number
}

export interface Script {
  readonly sha: string
  readonly reference: number
  /** The flags of the `#!lua` line, if there is one. */
  readonly flags: readonly string[] | undefined
}

const chunkName = '@user_script'
const knownFlags = ['no-writes', 'allow-oom', 'allow-stale', 'no-cluster', 'allow-cross-slot-keys']
/** What a command costs in steps, beside the rows that it visits. */
const stepsPerCall = 50
const mostKeptBytes = 16 * 2 ** 20

function parseFlags(source: Bytes): string[] | undefined {
  if (!source.startsWith('#!')) return undefined
  if (!source.includes('\n')) fail('Invalid script shebang')
  const [engine, ...options] = source.slice(0, source.indexOf('\n')).trim().split(/\s+/)
  if (engine !== '#!lua') fail(`Unexpected engine in script shebang: ${engine}`)
  return options.flatMap(option => {
    if (!option.startsWith('flags=')) fail(`Unknown lua shebang option: ${option}`)
    const flags = option.slice(6).split(',').filter(Boolean)
    const unknown = flags.find(flag => !knownFlags.includes(flag))
    return unknown ? fail(`Unexpected flag in script shebang: ${unknown}`) : flags
  })
}

export class Engine {
  private readonly lua: Machine
  private readonly initialBytes: number
  private readonly scripts = new Map<string, Script>()
  private invocation: Invocation | undefined
  private protocol: Protocol = 2
  /** The state of `math.random` once the running script has seeded it. */
  private seed: bigint | undefined
  private failedLine: number | undefined

  /** The main stack keeps the error handler, the environment, and the globals behind it. */
  constructor(module: WebAssembly.Module) {
    const lua = new Machine(module)
    const { api, main: L } = lua
    this.lua = lua
    this.initialBytes = lua.heap.length
    for (const open of [
      api.luaopen_base,
      api.luaopen_table,
      api.luaopen_string,
      api.luaopen_math,
    ]) {
      api.lua_pushcclosure(L, lua.addToTable(open), 0)
      api.lua_call(L, 0, 0)
    }
    lua.pushLibrary(L, {
      onError: (_, state) => {
        this.failedLine = lua.currentLine(state, chunkName)
        return 1
      },
    })
    lua.pushField(L, 1, 'onError')
    api.lua_replace(L, 1)
    if (!lua.load(L, prelude, '=prelude')) throw new Error(lua.stringAt(L, -1))
    const libraries = [
      this.redisLibrary(),
      patternLibrary,
      cjsonLibrary,
      cmsgpackLibrary,
      bitLibrary,
      structLibrary,
      integerLibrary,
    ]
    for (const library of libraries) lua.pushLibrary(L, library)
    if (api.lua_pcall(L, libraries.length, 2, 0) !== 0) throw new Error(lua.stringAt(L, -1))
  }

  /** WebAssembly never gives memory back, so an engine that has grown is replaced. */
  get isOversized(): boolean {
    return this.lua.heap.length - this.initialBytes > mostKeptBytes
  }

  find(sha: string): Script | undefined {
    return this.scripts.get(sha)
  }

  compile(sha: string, source: Bytes, budget: Budget): Script {
    const { lua } = this
    const { api, main: L } = lua
    const flags = parseFlags(source)
    lua.startBudget(budget.limits, budget.steps, budget.deadlineMs)
    lua.charge(1)
    if (!lua.load(L, flags ? source.slice(source.indexOf('\n')) : source, chunkName)) {
      const message = lua.stringAt(L, -1)
      lua.pop(L)
      fail(`Error compiling script (new function): ${message}`)
    }
    lua.reservedBytes += 4 * source.length + 512
    api.lua_pushvalue(L, 2)
    api.lua_setfenv(L, -2)
    const script = { sha, flags, reference: api.luaL_ref(L, registryIndex) }
    this.scripts.set(sha, script)
    return script
  }

  private setGlobal(name: string, values: Args): void {
    const { lua } = this
    lua.pushString(lua.main, name)
    pushReply(lua, lua.main, values, 2)
    lua.api.lua_rawset(lua.main, 3)
  }

  run(script: Script, invocation: Invocation, budget: Budget): Reply {
    const { lua } = this
    const { api, main: L } = lua
    lua.startBudget(budget.limits, budget.steps, budget.deadlineMs)
    this.invocation = invocation
    this.protocol = 2
    this.seed = undefined
    this.failedLine = undefined
    this.setGlobal('KEYS', invocation.keys)
    this.setGlobal('ARGV', invocation.args)
    api.lua_rawgeti(L, registryIndex, script.reference)
    const hasFailed = api.lua_pcall(L, 0, 1, 1) !== 0
    const reply = hasFailed ? this.failure(script) : new ResultReader(lua, this.protocol).pop(L)
    api.lua_settop(L, 3)
    this.invocation = undefined
    budget.steps = lua.usedSteps
    return reply
  }

  private failure({ sha }: Script): Reply {
    const { lua } = this
    const L = lua.main
    const top = lua.api.lua_gettop(L)
    const text = lua.api.lua_isstring(L, top) ? lua.stringAt(L, top) : lua.typeName(L, top)
    let message = `ERR ${text}`
    if (lua.api.lua_type(L, top) === luaType.table) {
      message = stringField(lua, L, top, 'err') ?? 'ERR unknown error'
    }
    if (this.failedLine === undefined) return error(message)
    return error(`${message} script: ${sha}, on ${chunkName}:${this.failedLine}.`)
  }

  private callCommand(L: State): Reply {
    const { lua } = this
    const count = lua.api.lua_gettop(L)
    if (count === 0)
      return error('ERR Please specify at least one argument for this redis lib call')
    const args: Bytes[] = []
    let bytes = 0
    for (let index = 1; index <= count; index++) {
      const type = lua.api.lua_type(L, index)
      if (type !== luaType.string && type !== luaType.number) {
        return error('ERR Lua redis lib command arguments must be strings or integers')
      }
      const arg =
        type === luaType.string
          ? lua.stringAt(L, index)
          : formatDouble(lua.api.lua_tonumber(L, index))
      bytes += arg.length
      lua.checkSize(bytes)
      args.push(arg)
    }
    lua.charge(stepsPerCall + count)
    return (this.invocation as Invocation).call(args)
  }

  /** Redis's generator (`lrand48`), so that a seeded script gives the same numbers. */
  private random(): number {
    if (this.seed === undefined) return (this.invocation as Invocation).random()
    this.seed = BigInt.asUintN(48, this.seed * 0x5deece66dn + 11n)
    return (Number(this.seed >> 17n) % 0x7fffffff) / 0x7fffffff
  }

  private redisLibrary(): Library {
    const { lua } = this
    const { api } = lua
    const give = (L: State, reply: Reply) => {
      pushReply(lua, L, reply, this.protocol)
      return 1
    }
    const raise = (L: State, message: Bytes) => {
      pushWrapped(lua, L, 'err', `ERR ${message}`)
      return lua.raiseTop(L)
    }
    const wrapping = (wrap: (text: Bytes) => Reply) => (_: Machine, L: State) => {
      const isValid = api.lua_gettop(L) === 1 && api.lua_type(L, 1) === luaType.string
      return give(
        L,
        isValid ? wrap(lua.stringAt(L, 1)) : error('ERR wrong number or type of arguments'),
      )
    }
    return {
      call: (_, L) => {
        const reply = this.callCommand(L)
        give(L, reply)
        const isTyped = typeof reply === 'object' && reply !== null && !isList(reply)
        return isTyped && reply.type === 'error' ? lua.raiseTop(L) : 1
      },
      pcall: (_, L) => give(L, this.callCommand(L)),
      status_reply: wrapping(value => ({ type: 'status', value })),
      error_reply: wrapping(text =>
        error((text.includes(' ') ? '' : 'ERR ') + text.replace(/^-/, '')),
      ),
      sha1hex: (_, L) => {
        if (api.lua_gettop(L) !== 1) raise(L, 'wrong number of arguments')
        return give(L, sha1(api.lua_isstring(L, 1) ? lua.stringAt(L, 1) : ''))
      },
      setresp: (_, L) => {
        if (api.lua_gettop(L) !== 1) raise(L, 'redis.setresp() requires one argument.')
        const version = api.lua_tonumber(L, 1)
        this.protocol =
          version === 2 || version === 3 ? version : raise(L, 'RESP version must be 2 or 3.')
        return 0
      },
      acl_check_cmd: (_, L) => {
        api.lua_pushboolean(L, 1)
        return 1
      },
      random: (_, L) => give(L, this.random()),
      randomseed: (_, L) => {
        this.seed = (BigInt(api.luaL_checknumber(L, 1) >>> 0) << 16n) | 0x330en
        return 0
      },
    }
  }
}
