/** One instance of Lua 5.1's WebAssembly, with a budget of steps and memory. */
import { readFileSync } from 'node:fs'
import wasmPath from 'wasmoon-lua5.1/dist/liblua5.1.wasm' with { type: 'file' }
import type { Bytes } from '../../store/redis/codec.ts'
import { Abort } from '../data/failure.ts'
import type { ExecutionLimits } from '../types.ts'

/** A pointer to a `lua_State`: the main thread or a coroutine. */
export type State = number

type Exported =
  | `lua_${'gettop' | 'settop' | 'type' | 'checkstack' | 'pushvalue' | 'insert' | 'replace'}`
  | `lua_to${'number' | 'boolean' | 'lstring'}`
  | `lua_push${'nil' | 'number' | 'lstring' | 'boolean' | 'lightuserdata' | 'cclosure'}`
  | `lua_${'createtable' | 'gettable' | 'rawget' | 'rawgeti' | 'rawset' | 'rawseti' | 'next'}`
  | `lua_${'call' | 'pcall' | 'error' | 'concat' | 'sethook' | 'setfenv'}`
  | `lua_${'getstack' | 'getinfo' | 'isstring' | 'isnumber'}`
  | `luaL_${'newstate' | 'loadbuffer' | 'ref' | 'where' | 'argerror'}`
  | `luaL_${'checklstring' | 'checknumber' | 'optinteger'}`
  | `luaopen_${'base' | 'table' | 'string' | 'math'}`
  | '_emscripten_stack_restore'
  | 'setThrew'
  | 'malloc'
  | 'free'
  | `emscripten_stack_${'init' | 'get_current'}`
  | '__wasm_call_ctors'

type Native = (...args: number[]) => number

export type Api = Record<Exported, Native> & {
  readonly memory: WebAssembly.Memory
  readonly __indirect_function_table: WebAssembly.Table
}

/** Takes its arguments from the stack, and returns the number of results that it has pushed. */
export type HostFunction = (lua: Machine, L: State) => number
export type Library = Record<string, HostFunction>

export const luaType = {
  nil: 0,
  boolean: 1,
  lightUserdata: 2,
  number: 3,
  string: 4,
  table: 5,
  function: 6,
} as const

const typeNames = 'nil boolean userdata number string table function userdata thread'.split(' ')

export const registryIndex = -10000

const pageBytes = 65536
const scratchBytes = 65536
const longestRecent = 64
const instructionsPerHook = 100
const callAndCountHooks = 1 | 8
const countEvent = 3
/** Lua's `longjmp`. Any other exception passes every `pcall`. */
const longJump = Symbol('longjmp')

export function compileLua(): WebAssembly.Module {
  return new WebAssembly.Module(readFileSync(wasmPath))
}

/**
 * Only WebAssembly functions fit into the table of function pointers. This module imports `f`, of
 * one or two 32-bit parameters, and exports it again.
 */
function adapterModule(type: readonly number[]): WebAssembly.Module {
  const section = (id: number, ...body: number[]) => [id, body.length, ...body]
  const name = [1, 'f'.charCodeAt(0)]
  return new WebAssembly.Module(
    Uint8Array.of(
      ...[0, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
      ...section(1, 1, 0x60, ...type),
      ...section(2, 1, ...name, ...name, 0, 0),
      ...section(7, 1, ...name, 0, 0),
    ),
  )
}

/** After any exception but Lua's own errors, the instance must not be used again. */
export class Machine {
  readonly api: Api
  readonly main: State
  /** Replaced whenever the memory grows. */
  heap: Buffer
  /** Memory that does not count against a script: the stack, libraries and compiled scripts. */
  reservedBytes: number
  private readonly scratch: number
  private readonly lengthCell: number
  private readonly functionAdapter = adapterModule([1, 0x7f, 1, 0x7f])
  /** Short strings by their address. Names of commands and keys recur, and comparing is cheap. */
  private readonly recent = Array<Bytes>(1024).fill('')
  private limits: ExecutionLimits | undefined
  private steps = 0
  private nextTimeCheck = 0
  private deadlineMs = Infinity

  constructor(module: WebAssembly.Module) {
    this.api = new WebAssembly.Instance(module, this.importsOf(module)).exports as unknown as Api
    const { api } = this
    this.heap = Buffer.from(api.memory.buffer)
    api.emscripten_stack_init()
    api.__wasm_call_ctors()
    this.lengthCell = api.malloc(4)
    this.scratch = api.malloc(scratchBytes)
    // Only growth can be limited, so most of the initial memory is taken away. It stays untouched.
    api.malloc(this.heap.length - this.scratch - 4 * scratchBytes)
    this.reservedBytes = this.heap.length
    this.main = api.luaL_newstate()
    const hook = (_: State, record: number) =>
      this.charge(this.heap[record] === countEvent ? instructionsPerHook : 1)
    const pointer = this.pointerTo(hook, adapterModule([2, 0x7f, 0x7f, 0]))
    // The call hook sees coroutines too short for a count, and native functions that sort calls.
    api.lua_sethook(this.main, pointer, callAndCountHooks, instructionsPerHook)
  }

  private importsOf(module: WebAssembly.Module): Bun.WebAssembly.Imports {
    const provided: Record<string, (a: number, b: number, c: number) => unknown> = {
      invoke_vii: (pointer, a, b) => {
        const stack = this.api.emscripten_stack_get_current()
        try {
          ;(this.api.__indirect_function_table.get(pointer) as Native)(a, b)
        } catch (thrown) {
          if (thrown !== longJump) throw thrown
          this.api._emscripten_stack_restore(stack)
          this.api.setThrew(1, 0)
        }
      },
      _emscripten_throw_longjmp: () => {
        throw longJump
      },
      // Memory starts as zeros, which say that there is no environment.
      environ_sizes_get: () => 0,
      environ_get: () => 0,
      emscripten_resize_heap: bytes => this.grow(bytes >>> 0),
    }
    const imports: Record<string, (...args: [number, number, number]) => unknown> = {}
    for (const { name } of WebAssembly.Module.imports(module)) {
      imports[name] =
        provided[name] ??
        (() => {
          throw new Abort(`ERR the script was stopped, because Lua called ${name}`)
        })
    }
    return { env: imports, wasi_snapshot_preview1: imports }
  }

  private grow(bytes: number): number {
    const most = Math.min(this.reservedBytes + (this.limits?.scriptMemoryBytes ?? 2 ** 24), 2 ** 30)
    if (bytes > most) this.failMemory()
    const size = Math.min(bytes + 2 ** 20, most)
    this.api.memory.grow(Math.ceil((size - this.heap.length) / pageBytes))
    this.heap = Buffer.from(this.api.memory.buffer)
    return 1
  }

  private failMemory(): never {
    const what = `needs more than ${this.limits?.scriptMemoryBytes} bytes of memory`
    throw new Abort(stopped(what, 'FND_REDIS_MAX_SCRIPT_MEMORY'))
  }

  /** Limits a text that is being built outside Lua's memory. */
  checkSize(bytes: number): void {
    if (bytes > (this.limits?.scriptMemoryBytes ?? Infinity)) this.failMemory()
  }

  startBudget(limits: ExecutionLimits, steps: number, deadlineMs: number): void {
    this.limits = limits
    this.steps = steps
    this.nextTimeCheck = steps
    this.deadlineMs = deadlineMs
  }

  get usedSteps(): number {
    return this.steps
  }

  /** One instruction can copy or compare megabytes, so the time is limited as well. */
  charge(steps: number): void {
    this.steps += steps
    if (this.steps < this.nextTimeCheck || this.limits === undefined) return
    this.nextTimeCheck = this.steps + instructionsPerHook
    const most = this.limits.scriptSteps
    if (this.steps <= most && performance.now() < this.deadlineMs) return
    const what = this.steps > most ? `takes more than ${most} steps` : 'takes too long'
    throw new Abort(stopped(what, 'FND_REDIS_MAX_SCRIPT_STEPS'))
  }

  private pointerTo(f: (a: number, b: number) => unknown, adapter: WebAssembly.Module): number {
    return this.addToTable(new WebAssembly.Instance(adapter, { f: { f } }).exports.f as Native)
  }

  addToTable(native: Native): number {
    const table = this.api.__indirect_function_table
    const pointer = table.grow(1)
    table.set(pointer, native)
    return pointer
  }

  pushLibrary(L: State, library: Library): void {
    this.api.lua_createtable(L, 0, 0)
    for (const [name, run] of Object.entries(library)) {
      this.pushString(L, name)
      const pointer = this.pointerTo(state => run(this, state), this.functionAdapter)
      this.api.lua_pushcclosure(L, pointer, 0)
      this.api.lua_rawset(L, -3)
    }
  }

  /** The length of the string that `pointerAt` or `checkPointer` has found last. */
  get lastLength(): number {
    return this.heap.readUInt32LE(this.lengthCell)
  }

  /** The bytes of a string. A number on the stack is converted in place. */
  pointerAt(L: State, index: number): number {
    return this.api.lua_tolstring(L, index, this.lengthCell)
  }

  checkPointer(L: State, index: number): number {
    return this.api.luaL_checklstring(L, index, this.lengthCell)
  }

  read(pointer: number, length: number): Bytes {
    const { heap } = this
    this.steps += length >>> 6
    if (length > longestRecent) return heap.toString('latin1', pointer, pointer + length)
    const slot = (pointer >>> 3) % this.recent.length
    const known = this.recent[slot] as Bytes
    let same = 0
    while (same < length && known.charCodeAt(same) === heap[pointer + same]) same++
    if (same === length && known.length === length) return known
    this.recent[slot] = heap.toString('latin1', pointer, pointer + length)
    return this.recent[slot]
  }

  stringAt(L: State, index: number): Bytes {
    return this.read(this.pointerAt(L, index), this.lastLength)
  }

  checkString(L: State, index: number): Bytes {
    return this.read(this.checkPointer(L, index), this.lastLength)
  }

  /** Copies a text to a place that is valid until the next copy. It ends with a zero. */
  temporary(text: Bytes): number {
    const { heap, scratch } = this
    if (text.length > 24) heap.write(text, scratch, 'latin1')
    else for (let at = 0; at < text.length; at++) heap[scratch + at] = text.charCodeAt(at)
    heap[scratch + text.length] = 0
    return scratch
  }

  pushString(L: State, text: Bytes): void {
    const { api } = this
    if (text.length < scratchBytes) api.lua_pushlstring(L, this.temporary(text), text.length)
    else {
      const pointer = api.malloc(text.length)
      this.heap.write(text, pointer, 'latin1')
      api.lua_pushlstring(L, pointer, text.length)
      api.free(pointer)
    }
  }

  /** Pushes a field of the table at an absolute index, and returns its type. */
  pushField(L: State, table: number, name: string): number {
    this.pushString(L, name)
    this.api.lua_rawget(L, table)
    return this.api.lua_type(L, -1)
  }

  typeName(L: State, index: number): string {
    return typeNames[this.api.lua_type(L, index)] ?? 'no value'
  }

  pop(L: State, count = 1): void {
    this.api.lua_settop(L, -count - 1)
  }

  needStack(L: State, slots: number): void {
    if (!this.api.lua_checkstack(L, slots)) this.raise(L, 'stack overflow')
  }

  /** Pushes a compiled chunk and returns true, or pushes a message. */
  load(L: State, source: Bytes, name: string): boolean {
    // Lua does not verify bytecode, which begins with an escape.
    if (source[0] === '\x1b') {
      this.pushString(L, `${name.slice(1)}:1: unexpected symbol near 'char(27)'`)
      return false
    }
    this.pushString(L, source)
    const status = this.api.luaL_loadbuffer(
      L,
      this.pointerAt(L, -1),
      source.length,
      this.temporary(name),
    )
    this.api.lua_replace(L, -2)
    return status === 0
  }

  /** Throws the value on top of the stack as a Lua error. */
  raiseTop(L: State): never {
    this.api.lua_error(L)
    throw new Error('lua_error returned')
  }

  /** Throws a Lua error with the position of the caller. */
  raise(L: State, message: Bytes): never {
    this.api.luaL_where(L, 1)
    this.pushString(L, message)
    this.api.lua_concat(L, 2)
    return this.raiseTop(L)
  }

  raiseArgument(L: State, index: number, message: Bytes): never {
    this.api.luaL_argerror(L, index, this.temporary(message))
    throw new Error('luaL_argerror returned')
  }

  /** The line of the innermost function on the stack whose chunk has this name. */
  currentLine(L: State, chunkName: string): number | undefined {
    // A `lua_Debug`, in which the source is at byte 16 and the line at byte 20.
    const record = this.scratch + 16
    for (let level = 1; level < 10 && this.api.lua_getstack(L, level, record); level++) {
      this.api.lua_getinfo(L, this.temporary('Sl'), record)
      const source = this.read(this.heap.readUInt32LE(record + 16), chunkName.length)
      if (source === chunkName) return this.heap.readInt32LE(record + 20)
    }
    return undefined
  }
}

function stopped(what: string, setting: string): string {
  const advice = `Do less in one script, or raise ${setting}`
  return `ERR the script ${what}, so it was stopped and changed nothing. ${advice}`
}
