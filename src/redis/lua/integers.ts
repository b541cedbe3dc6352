/** C's `long` has 32 bits in WebAssembly and 64 in Redis, where `%d` can print a timestamp. */
import type { Library } from './machine.ts'

const conversion = /%(?:%|([-+ #0]*)(\d*)(?:\.(\d*))?(.))/gs
const radixes: Record<string, number> = { d: 10, i: 10, u: 10, o: 8, x: 16, X: 16 }
const prefixes: Record<string, string> = { o: '0', x: '0x', X: '0X' }

interface Conversion {
  readonly flags: string
  readonly width: number
  readonly precision: string | undefined
  readonly type: string
}

function formatInteger(number: number, { flags, width, precision, type }: Conversion): string {
  const isSigned = type === 'd' || type === 'i'
  const fits = Math.abs(number) < 2 ** 63 || (!isSigned && number > 0 && number < 2 ** 64)
  const whole = fits ? BigInt(Math.trunc(number)) : -(2n ** 63n)
  const value = isSigned ? whole : BigInt.asUintN(64, whole)
  const lower = (value < 0n ? -value : value).toString(radixes[type])
  const digits = (type === 'X' ? lower.toUpperCase() : lower).padStart(Number(precision ?? 0), '0')
  const sign = value < 0n ? '-' : (['+', ' '].find(flag => flags.includes(flag)) ?? '')
  const isPrefixed = flags.includes('#') && digits[0] !== (type === 'o' ? '0' : undefined)
  const prefix = isSigned ? sign : ((isPrefixed ? prefixes[type] : '') ?? '')
  if (flags.includes('-')) return (prefix + digits).padEnd(width)
  if (!flags.includes('0') || precision !== undefined) return (prefix + digits).padStart(width)
  return prefix + digits.padStart(width - prefix.length, '0')
}

export const integerLibrary: Library = {
  /** Returns the arguments of `string.format`, with wide integers already formatted as strings. */
  widen(lua, L) {
    const { api } = lua
    const count = api.lua_gettop(L)
    let index = 1
    const text = lua.checkString(L, 1).replace(conversion, (all, flags, width, precision, type) => {
      if (all === '%%' || ++index > count || !(type in radixes)) return all
      const number = api.lua_tonumber(L, index)
      const isNarrow = number < 2 ** 31 && number > (type === 'd' || type === 'i' ? -(2 ** 31) : -1)
      // Lua refuses a width or precision of more than two digits.
      if (isNarrow || width.length > 2 || precision?.length > 2) return all
      lua.pushString(L, formatInteger(number, { flags, width: Number(width), precision, type }))
      api.lua_replace(L, index)
      return '%s'
    })
    lua.pushString(L, text)
    api.lua_replace(L, 1)
    return count
  },
}
