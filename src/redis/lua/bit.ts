/** `bit`: operations on 32-bit integers. */
import type { HostFunction, Library, Machine, State } from './machine.ts'

const scratch = new DataView(new ArrayBuffer(8))

/** Adding 2^52 + 2^51 rounds a number and leaves it in the low bits, which is how `bit` does it. */
function bitsAt(lua: Machine, L: State, index: number): number {
  scratch.setFloat64(0, lua.api.luaL_checknumber(L, index) + 3 * 2 ** 51)
  return scratch.getInt32(4)
}

/** With an arity of 0, it folds all arguments. */
function operation(arity: number, apply: (a: number, b: number) => number): HostFunction {
  return (lua, L) => {
    let result = bitsAt(lua, L, 1)
    if (arity === 1) result = apply(result, 0)
    const count = arity || lua.api.lua_gettop(L)
    for (let index = 2; index <= count; index++) result = apply(result, bitsAt(lua, L, index))
    lua.api.lua_pushnumber(L, result | 0)
    return 1
  }
}

export const bitLibrary: Library = {
  tobit: operation(1, a => a),
  bnot: operation(1, a => ~a),
  bswap: operation(1, a => (a << 24) | ((a & 0xff00) << 8) | ((a >>> 8) & 0xff00) | (a >>> 24)),
  band: operation(0, (a, b) => a & b),
  bor: operation(0, (a, b) => a | b),
  bxor: operation(0, (a, b) => a ^ b),
  lshift: operation(2, (a, b) => a << b),
  rshift: operation(2, (a, b) => a >>> b),
  arshift: operation(2, (a, b) => a >> b),
  rol: operation(2, (a, b) => (a << b) | (a >>> -b)),
  ror: operation(2, (a, b) => (a >>> b) | (a << -b)),
  tohex(lua, L) {
    const digits = (bitsAt(lua, L, 1) >>> 0).toString(16).padStart(8, '0')
    const width = lua.api.lua_gettop(L) < 2 ? 8 : bitsAt(lua, L, 2)
    const shown = digits.slice(8 - Math.min(Math.abs(width), 8))
    lua.pushString(L, width < 0 ? shown.toUpperCase() : shown)
    return 1
  },
}
