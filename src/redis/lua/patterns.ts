/** Lua's patterns. No hook can interrupt the native matcher, so this one counts its steps. */
import type { Bytes } from '../../store/redis/codec.ts'
import { type Library, luaType, type Machine, type State } from './machine.ts'

const code = (character: string) => character.charCodeAt(0)
const [percent, caret, dollar, dot, dash] = [37, 94, 36, 46, 45]
const [openSet, closeSet, openGroup, closeGroup] = [91, 93, 40, 41]
const [star, plus, question] = [42, 43, 63]
const [unfinished, position] = [-1, -2]
const mostCaptures = 32
const deepest = 2000

const classPatterns = {
  a: /[a-z]/i,
  c: /[^ -~\x80-\xff]/,
  d: /\d/,
  l: /[a-z]/,
  p: /[!-/:-@[-`{-~]/,
  s: /[ \t-\r]/,
  u: /[A-Z]/,
  w: /[a-z\d]/i,
  x: /[\da-f]/i,
  z: /\0/,
}

/** For the byte after a `%`, which bytes it matches. Filled on first use. */
const classes: (boolean[] | undefined)[] = []

function inClass(byte: number, name: number): boolean {
  if (classes[name] === undefined) {
    const letter = String.fromCharCode(name)
    const pattern = classPatterns[letter.toLowerCase() as 'a'] as RegExp | undefined
    classes[name] = Array.from({ length: 256 }, (_, each) =>
      pattern ? pattern.test(String.fromCharCode(each)) === letter >= 'a' : each === name,
    )
  }
  return classes[name][byte] === true
}

/** Matches argument 1 against argument 2. Positions are addresses in Lua's memory. */
class Matcher {
  readonly start: number
  readonly end: number
  /** As in C, a pattern ends at a zero. */
  readonly pattern: number
  readonly patternLength: number
  private readonly lua: Machine
  private readonly L: State
  private readonly captures: { start: number; length: number }[] = []

  constructor(lua: Machine, L: State) {
    this.lua = lua
    this.L = L
    this.start = lua.checkPointer(L, 1)
    this.end = this.start + lua.lastLength
    this.pattern = lua.checkPointer(L, 2)
    this.patternLength = lua.lastLength
  }

  byte(address: number): number {
    return this.lua.heap[address] as number
  }

  private fail(message: string): never {
    return this.lua.raise(this.L, message)
  }

  /** The end of the single item at `p`. */
  private itemEnd(p: number): number {
    const first = this.byte(p)
    if (first === percent) {
      return this.byte(p + 1) === 0 ? this.fail("malformed pattern (ends with '%')") : p + 2
    }
    if (first !== openSet) return p + 1
    let at = p + (this.byte(p + 1) === caret ? 2 : 1)
    do {
      if (this.byte(at) === 0) this.fail("malformed pattern (missing ']')")
      if (this.byte(at++) === percent && this.byte(at) !== 0) at++
    } while (this.byte(at) !== closeSet)
    this.lua.charge(at - p)
    return at + 1
  }

  private inSet(byte: number, p: number, close: number): boolean {
    const isNegated = this.byte(p + 1) === caret
    this.lua.charge((close - p) >> 2)
    for (let at = p + (isNegated ? 2 : 1); at < close; at++) {
      const from = this.byte(at)
      let isFound = from === byte
      if (from === percent) isFound = inClass(byte, this.byte(++at))
      else if (this.byte(at + 1) === dash && at + 2 < close) {
        at += 2
        isFound = from <= byte && byte <= this.byte(at)
      }
      if (isFound) return !isNegated
    }
    return isNegated
  }

  private matchesItem(s: number, p: number, next: number): boolean {
    if (s >= this.end) return false
    const first = this.byte(p)
    if (first === percent) return inClass(this.byte(s), this.byte(p + 1))
    if (first === openSet) return this.inSet(this.byte(s), p, next - 1)
    return first === dot || first === this.byte(s)
  }

  private matchBalanced(s: number, p: number): number {
    const [open, close] = [this.byte(p), this.byte(p + 1)]
    if (open === 0 || close === 0) this.fail('unbalanced pattern')
    if (s >= this.end || this.byte(s) !== open) return -1
    for (let at = s + 1, depth = 1; at < this.end; at++) {
      this.lua.charge(1)
      if (this.byte(at) === close) {
        if (--depth === 0) return at + 1
      } else if (this.byte(at) === open) depth++
    }
    return -1
  }

  private matchCaptured(s: number, index: number): number {
    const capture = this.captures[index]
    if (!capture || capture.length === unfinished) this.fail('invalid capture index')
    const { start, length } = capture
    if (length < 0 || s + length > this.end) return -1
    return this.lua.read(start, length) === this.lua.read(s, length) ? s + length : -1
  }

  private matchGroup(s: number, p: number, depth: number): number {
    if (this.byte(p) === closeGroup) {
      const open = this.captures.findLast(({ length }) => length === unfinished)
      if (!open) this.fail('invalid pattern capture')
      open.length = s - open.start
      const end = this.match(s, p + 1, depth)
      if (end < 0) open.length = unfinished
      return end
    }
    if (this.captures.length >= mostCaptures) this.fail('too many captures')
    const isPosition = this.byte(p + 1) === closeGroup
    this.captures.push({ start: s, length: isPosition ? position : unfinished })
    const end = this.match(s, p + (isPosition ? 2 : 1), depth)
    if (end < 0) this.captures.pop()
    return end
  }

  private matchRepeated(s: number, p: number, next: number, depth: number): number {
    const suffix = this.byte(next)
    if (suffix === dash) {
      for (let at = s; ; at++) {
        const end = this.match(at, next + 1, depth)
        if (end >= 0 || !this.matchesItem(at, p, next)) return end
      }
    }
    const most = suffix === question ? 1 : Infinity
    let count = 0
    while (count < most && this.matchesItem(s + count, p, next)) count++
    this.lua.charge(count)
    for (; count >= (suffix === plus ? 1 : 0); count--) {
      const end = this.match(s + count, next + 1, depth)
      if (end >= 0) return end
    }
    return -1
  }

  /** Returns the end of the match, or -1. */
  private match(from: number, pattern: number, depth: number): number {
    if (depth > deepest) this.fail('pattern too complex')
    for (let s = from, p = pattern; s >= 0;) {
      this.lua.charge(1)
      const first = this.byte(p)
      if (first === 0) return s
      const second = this.byte(p + 1)
      if (first === openGroup || first === closeGroup) return this.matchGroup(s, p, depth + 1)
      if (first === dollar && second === 0) return s === this.end ? s : -1
      if (first === percent && second === code('b')) {
        s = this.matchBalanced(s, p + 2)
        p += 4
      } else if (first === percent && second === code('f')) {
        if (this.byte(p + 2) !== openSet) this.fail("missing '[' after '%f' in pattern")
        const next = this.itemEnd(p + 2)
        const isBefore = this.inSet(s === this.start ? 0 : this.byte(s - 1), p + 2, next - 1)
        if (isBefore || !this.inSet(this.byte(s), p + 2, next - 1)) return -1
        p = next
      } else if (first === percent && inClass(second, code('d'))) {
        s = this.matchCaptured(s, second - code('1'))
        p += 2
      } else {
        const next = this.itemEnd(p)
        const suffix = this.byte(next)
        if (suffix === star || suffix === plus || suffix === question || suffix === dash) {
          return this.matchRepeated(s, p, next, depth + 1)
        }
        s = this.matchesItem(s, p, next) ? s + 1 : -1
        p = next
      }
    }
    return -1
  }

  /** The first match from `from` on. */
  search(from: number, mayAnchor: boolean): [start: number, end: number] | undefined {
    const isAnchored = mayAnchor && this.byte(this.pattern) === caret
    for (let s = from; s <= this.end; s++) {
      this.captures.length = 0
      const end = this.match(s, this.pattern + Number(isAnchored), 0)
      if (end >= 0) return [s, end]
      if (isAnchored) break
    }
    return undefined
  }

  /** Without captures, the whole match is the first. */
  pushCapture(index: number, s: number, end: number): void {
    const whole = index === 0 ? { start: s, length: end - s } : undefined
    const { start, length } = this.captures[index] ?? whole ?? this.fail('invalid capture index')
    if (length === unfinished) this.fail('unfinished capture')
    if (length === position) this.lua.api.lua_pushnumber(this.L, start - this.start + 1)
    else this.lua.api.lua_pushlstring(this.L, start, length)
  }

  pushCaptures(s: number, end: number, least: number): number {
    const count = Math.max(this.captures.length, least)
    this.lua.needStack(this.L, count + 4)
    for (let index = 0; index < count; index++) this.pushCapture(index, s, end)
    return count
  }
}

function findPlain(lua: Machine, matcher: Matcher, from: number): [number, number] | undefined {
  const { pattern, patternLength, end } = matcher
  for (let s = from; s + patternLength <= end; s++) {
    let same = 0
    while (same < patternLength && matcher.byte(s + same) === matcher.byte(pattern + same)) same++
    if (same === patternLength) return [s, s + same]
    lua.charge((same + 1) / 8)
  }
  return undefined
}

function find(lua: Machine, L: State, hasPositions: boolean): number {
  const { api } = lua
  const matcher = new Matcher(lua, L)
  const length = matcher.end - matcher.start
  const init = api.luaL_optinteger(L, 3, 1)
  const from = matcher.start + Math.min(Math.max(init < 0 ? length + init : init - 1, 0), length)
  const isPlain =
    hasPositions &&
    (api.lua_toboolean(L, 4) ||
      !/^[^\0]*?[$^*+?.([%-]/.test(lua.read(matcher.pattern, matcher.patternLength)))
  const found = isPlain ? findPlain(lua, matcher, from) : matcher.search(from, true)
  if (found === undefined) {
    api.lua_pushnil(L)
    return 1
  }
  if (!hasPositions) return matcher.pushCaptures(...found, 1)
  api.lua_pushnumber(L, found[0] - matcher.start + 1)
  api.lua_pushnumber(L, found[1] - matcher.start)
  return 2 + matcher.pushCaptures(...found, 0)
}

function replacement(lua: Machine, L: State, matcher: Matcher, s: number, end: number): Bytes {
  const { api } = lua
  const type = api.lua_type(L, 3)
  const popText = () => {
    const text = lua.stringAt(L, -1)
    lua.pop(L)
    return text
  }
  if (type === luaType.function) {
    api.lua_pushvalue(L, 3)
    api.lua_call(L, matcher.pushCaptures(s, end, 1), 1)
  } else if (type === luaType.table) {
    matcher.pushCapture(0, s, end)
    api.lua_gettable(L, 3)
  } else {
    let size = 0
    return lua.stringAt(L, 3).replace(/%(.?)/gs, (_, next: string) => {
      lua.charge(4)
      if (!/\d/.test(next)) return next || '\0'
      if (next === '0') api.lua_pushlstring(L, s, end - s)
      else matcher.pushCapture(Number(next) - 1, s, end)
      const text = popText()
      size += text.length
      lua.checkSize(size)
      return text
    })
  }
  if (api.lua_isstring(L, -1)) return popText()
  if (api.lua_toboolean(L, -1)) lua.raise(L, `invalid replacement value (a ${lua.typeName(L, -1)})`)
  lua.pop(L)
  return lua.read(s, end - s)
}

function gsub(lua: Machine, L: State): number {
  const { api } = lua
  const matcher = new Matcher(lua, L)
  const most = api.luaL_optinteger(L, 4, matcher.end - matcher.start + 1)
  const type = api.lua_type(L, 3)
  if (type < luaType.number || type > luaType.function) {
    lua.raiseArgument(L, 3, 'string/function/table expected')
  }
  let result = ''
  let copied = matcher.start
  let count = 0
  for (let from = copied; count < most;) {
    const found = matcher.search(from, true)
    if (found === undefined) break
    const [s, end] = found
    result += lua.read(copied, s - copied) + replacement(lua, L, matcher, s, end)
    lua.charge(8)
    lua.checkSize(result.length)
    count++
    copied = end
    from = Math.max(end, s + 1)
    if (matcher.byte(matcher.pattern) === caret) break
  }
  lua.pushString(L, result + lua.read(copied, matcher.end - copied))
  api.lua_pushnumber(L, count)
  return 2
}

export const patternLibrary: Library = {
  find: (lua, L) => find(lua, L, true),
  match: (lua, L) => find(lua, L, false),
  gsub,
  /** One step of `gmatch`: from an offset, gives the next offset and the captures. */
  nextMatch(lua, L) {
    const matcher = new Matcher(lua, L)
    const found = matcher.search(matcher.start + lua.api.lua_tonumber(L, 3), false)
    if (found === undefined) return 0
    lua.api.lua_pushnumber(L, Math.max(found[1], found[0] + 1) - matcher.start)
    return 1 + matcher.pushCaptures(...found, 1)
  },
}
