import type { Bytes } from '../../store/redis/codec.ts'
import { Dictionary, type Entry } from '../data/dictionary.ts'
import {
  after,
  afterAllNames,
  readSortableDouble,
  shorten,
  sortableDouble,
} from '../data/encoding.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import {
  asEntries,
  asMembers,
  everything,
  type Form,
  positionOf,
  SortedSet,
} from '../data/sorted-set.ts'
import type { Span } from '../data/spans.ts'
import { take } from '../data/store.ts'
import type { EventName } from '../events.ts'
import { double, formatDouble, inPairs, nullArray, pairs, type Reply } from '../reply.ts'
import type { Args } from '../types.ts'
import {
  Blocked,
  type Command,
  type Family,
  failArity,
  failSyntax,
  float,
  integer,
  Options,
  parseMultiPop,
  positive,
  sliceOf,
  timeoutMsOf,
  toFloat,
} from './arguments.ts'
import {
  combineNames,
  deleteMembers,
  intersect,
  type Operation,
  parseCardinalityLimit,
  randomMembers,
  scanMembers,
} from './members.ts'

export function openSortedSet(db: Keyspace, key: Bytes): SortedSet {
  return new SortedSet(db, db.open(key, 'zset'))
}

function scoreReply(score: Bytes | undefined): Reply {
  return score === undefined ? null : double(readSortableDouble(score))
}

const withScore = ([member, score]: Entry) => [member, scoreReply(score)]
const membersOf = (entries: readonly Entry[]) => entries.map(entry => entry[0])

function entriesReply(entries: readonly Entry[], hasScores: boolean): Reply {
  return hasScores ? pairs(entries.flatMap(withScore)) : membersOf(entries)
}

function store(db: Keyspace, key: Bytes, entries: readonly Entry[], event: EventName): number {
  db.storeResult(key, 'zset', event, head => {
    const target = new SortedSet(db, head)
    for (const [member, score] of entries) target.set(member, score)
    target.save()
  })
  return entries.length
}

function parseAdd(words: Args, isIncrement: boolean) {
  const flags = { nx: false, xx: false, gt: false, lt: false, ch: false, incr: isIncrement }
  let at = 2
  for (; /^(?:nx|xx|gt|lt|ch|incr)$/i.test(words[at] ?? ''); at++) {
    flags[words[at]?.toLowerCase() as keyof typeof flags] = true
  }
  const { nx, xx, gt, lt, incr } = flags
  if (at === words.length || (words.length - at) % 2 === 1) failSyntax()
  if (nx && xx) fail('XX and NX options at the same time are not compatible')
  if (Number(nx) + Number(gt) + Number(lt) > 1) {
    fail('GT, LT, and/or NX options at the same time are not compatible')
  }
  if (incr && words.length - at > 2) fail('INCR option supports a single increment-element pair')
  const entries = inPairs(words.slice(at)).map(([score, member]) => [member, float(score)] as const)
  return { flags, entries }
}

function adding(isIncrement: boolean): Command {
  return (db, words) => {
    const { flags, entries } = parseAdd(words, isIncrement)
    const target = openSortedSet(db, words[1])
    const sizeBefore = target.size
    let changed = 0
    let last: Reply = null
    for (const [member, given] of entries) {
      const stored = target.get(member)
      if (stored === undefined ? flags.xx : flags.nx) continue
      const old = stored === undefined ? undefined : readSortableDouble(stored)
      const score = flags.incr && old !== undefined ? old + given : given
      if (Number.isNaN(score)) fail('resulting score is not a number (NaN)')
      if (old !== undefined && ((flags.gt && score <= old) || (flags.lt && score >= old))) continue
      last = double(score)
      if (score === old) continue
      target.set(member, sortableDouble(score))
      changed++
    }
    if (changed > 0) target.save(flags.incr ? 'zincr' : 'zadd')
    if (flags.incr) return last
    return flags.ch ? changed : target.size - sizeBefore
  }
}

type RangeKind = 'rank' | 'score' | 'lex'

function scoreBound(text: Bytes, isEnd: boolean): Bytes {
  const isExclusive = text[0] === '('
  const score = toFloat((isExclusive ? text.slice(1) : text).trimStart() || '0')
  if (Number.isNaN(score)) fail('min or max is not a float')
  return isExclusive === isEnd ? sortableDouble(score) : after(sortableDouble(score))
}

function lexBound(text: Bytes, isEnd: boolean): Bytes {
  if (text === '-') return ''
  if (text === '+') return afterAllNames
  if (text[0] !== '(' && text[0] !== '[') fail('min or max not valid string range item')
  return shorten(text.slice(1)) + ((text[0] === '(') === isEnd ? '' : '\0')
}

/** Checks the bounds at once, since Redis does that before it looks at the key. */
function parseSpan(kind: RangeKind, min: Bytes, max: Bytes): (source: SortedSet) => Span {
  if (kind === 'score') {
    const span = { start: scoreBound(min, false), end: scoreBound(max, true) }
    return () => span
  }
  const [start, end] = [lexBound(min, false), lexBound(max, true)]
  return source => source.spanOfNames(start, end)
}

interface Selection {
  readonly kind: RangeKind
  readonly isReverse?: boolean
  readonly offset?: number
  readonly count?: number
}

function select<T>(db: Keyspace, args: Args, selection: Selection, form: Form<T>): T[] {
  const [key = '', from = '', to = ''] = args
  const { kind, isReverse = false, offset = 0, count = -1 } = selection
  if (kind === 'rank') {
    const [start, stop] = [integer(from), integer(to)]
    const source = openSortedSet(db, key)
    return source.byRank(...sliceOf(start, stop, source.size), isReverse, form)
  }
  const spanIn = isReverse ? parseSpan(kind, to, from) : parseSpan(kind, from, to)
  const source = openSortedSet(db, key)
  if (offset < 0 || source.size === 0) return []
  const window = { isReverse, offset, count: count < 0 ? Infinity : count }
  return source.slice(spanIn(source), window, form)
}

/** Where `fixed` is missing, options choose the kind and direction. */
function ranging(fixed?: Selection, isStored = false): Command {
  return (db, words) => {
    const first = isStored ? 2 : 1
    let kind = fixed?.kind
    let isReverse = fixed?.isReverse ?? false
    let [offset, count, hasScores] = [0, -1, false]
    for (const options = new Options(words, first + 3); options.left > 0;) {
      const name = options.name()
      if (name === 'withscores' && !isStored) hasScores = true
      else if (name === 'limit' && options.left >= 2) {
        offset = integer(options.value())
        count = integer(options.value())
      } else if (name === 'rev' && !fixed && !isReverse) isReverse = true
      else if (name === 'byscore' && !kind) kind = 'score'
      else kind = name === 'bylex' && !kind ? 'lex' : failSyntax()
    }
    kind ??= 'rank'
    if (count !== -1 && kind === 'rank') {
      fail('syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX')
    }
    if (hasScores && kind === 'lex') {
      fail('syntax error, WITHSCORES not supported in combination with BYLEX')
    }
    const [args, selection] = [words.slice(first), { kind, isReverse, offset, count }]
    if (!isStored && !hasScores) return select(db, args, selection, asMembers)
    const entries = select(db, args, selection, asEntries)
    return isStored ? store(db, words[1], entries, 'zrangestore') : entriesReply(entries, true)
  }
}

function removeFrom(
  target: SortedSet,
  kind: RangeKind,
  remove: (target: SortedSet) => void,
): number {
  const sizeBefore = target.size
  remove(target)
  if (target.size < sizeBefore) target.save(`zremrangeby${kind}`)
  return sizeBefore - target.size
}

function removing(kind: RangeKind): Command {
  return (db, [, key, min, max]) => {
    const spanIn = parseSpan(kind, min, max)
    return removeFrom(openSortedSet(db, key), kind, target => target.removeBetween(spanIn(target)))
  }
}

const zremrangebyrank: Command = (db, [, key, from, to]) => {
  const [start, stop] = [integer(from), integer(to)]
  return removeFrom(openSortedSet(db, key), 'rank', target =>
    target.removeByRank(...sliceOf(start, stop, target.size)),
  )
}

function counting(kind: RangeKind): Command {
  return (db, [, key, min, max]) => {
    const spanIn = parseSpan(kind, min, max)
    const source = openSortedSet(db, key)
    const isAll = (min === '-inf' && max === '+inf') || (min === '-' && max === '+')
    return isAll ? source.size : source.count(spanIn(source))
  }
}

function ranking(isReverse: boolean): Command {
  return (db, words) => {
    const [name, key, member, option] = words
    if (words.length > 4) failArity(name)
    const hasScore = words.length === 4 && (option.toLowerCase() === 'withscore' || failSyntax())
    const source = openSortedSet(db, key)
    const score = source.get(member)
    if (score === undefined) return hasScore ? nullArray : null
    const position = positionOf(member, score)
    const before = isReverse ? { start: `${position}\0` } : { end: position }
    const rank = source.count({ ...everything, ...before })
    return hasScore ? [rank, scoreReply(score)] : rank
  }
}

/** Pops from the first of the keys that exists. */
function popFirst(db: Keyspace, keys: Args, count: number, isMax: boolean) {
  const key = keys.find(each => db.find(each, 'zset'))
  if (key === undefined) return undefined
  const source = openSortedSet(db, key)
  const entries = source.pop(count, isMax)
  if (entries.length > 0) source.save(isMax ? 'zpopmax' : 'zpopmin')
  return [key, entries.map(withScore)] as const
}

function popping(isMax: boolean): Command {
  return (db, words) => {
    if (words.length > 3) failSyntax()
    const popped = popFirst(db, [words[1]], words.length === 3 ? positive(words[2]) : 1, isMax)?.[1]
    return words.length === 3 ? pairs(popped?.flat() ?? []) : (popped?.[0] ?? [])
  }
}

function blockingPop(isMax: boolean): Command {
  return (db, words) => {
    const timeoutMs = timeoutMsOf(words.at(-1) as Bytes)
    const keys = words.slice(1, -1)
    const popped = popFirst(db, keys, 1, isMax)
    return popped ? [popped[0], ...popped[1].flat()] : new Blocked(keys, timeoutMs, words)
  }
}

/** The inputs of a combination, from the number of keys on. They may be plain sets. */
function openInputs(db: Keyspace, name: Bytes, words: Args): Dictionary[] {
  const count = integer(words[0] ?? '')
  if (count < 1) fail(`at least 1 input key is needed for '${name.toLowerCase()}' command`)
  if (count >= words.length) failSyntax()
  return words.slice(1, count + 1).map(key => {
    const head = db.find(key)
    return head?.type === 'set' ? new Dictionary(db, head) : openSortedSet(db, key)
  })
}

const aggregates = new Map<string, (a: number, b: number) => number>([
  ['sum', (a, b) => a + b || 0],
  ['min', Math.min],
  ['max', Math.max],
])

function combining(operation: Operation, isStored: boolean): Command {
  return (db, words) => {
    const first = isStored ? 2 : 1
    const inputs = openInputs(db, words[0], words.slice(first))
    let weights = inputs.map(() => 1)
    let aggregate = aggregates.get('sum') ?? failSyntax()
    let hasScores = false
    for (const options = new Options(words, first + 1 + inputs.length); options.left > 0;) {
      const name = options.name()
      if (name === 'withscores' && !isStored) hasScores = true
      else if (operation === 'diff') failSyntax()
      else if (name === 'aggregate') aggregate = aggregates.get(options.name()) ?? failSyntax()
      else if (name !== 'weights' || options.left < inputs.length) failSyntax()
      else weights = inputs.map(() => float(options.value(), 'weight value is not a float'))
    }
    const entries = combineNames(operation, inputs).map((member): Entry => {
      const scores = inputs.flatMap((input, at) => {
        const score = input.get(member)
        if (score === undefined) return []
        return (score === '' ? 1 : readSortableDouble(score)) * (weights[at] ?? 1) || 0
      })
      return [member, sortableDouble(scores.reduce((a, b) => aggregate(a, b)))]
    })
    entries.sort((a, b) => ((a[1] === b[1] ? a[0] < b[0] : a[1] < b[1]) ? -1 : 1))
    return isStored
      ? store(db, words[1], entries, `z${operation}store`)
      : entriesReply(entries, hasScores)
  }
}

export const sortedSetCommands: Family = {
  zadd: adding(false),
  zincrby: adding(true),
  zrem: (db, words) => deleteMembers(openSortedSet(db, words[1]), words.slice(2), 'zrem'),
  zcard: (db, [, key]) => db.open(key, 'zset').count,
  zscore: (db, [, key, member]) => scoreReply(openSortedSet(db, key).get(member)),
  zmscore(db, words) {
    const source = openSortedSet(db, words[1])
    return words.slice(2).map(member => scoreReply(source.get(member)))
  },
  zrank: ranking(false),
  zrevrank: ranking(true),
  zcount: counting('score'),
  zlexcount: counting('lex'),
  zrange: ranging(),
  zrangestore: ranging(undefined, true),
  zrevrange: ranging({ kind: 'rank', isReverse: true }),
  zrangebyscore: ranging({ kind: 'score' }),
  zrevrangebyscore: ranging({ kind: 'score', isReverse: true }),
  zrangebylex: ranging({ kind: 'lex' }),
  zrevrangebylex: ranging({ kind: 'lex', isReverse: true }),
  zremrangebyrank,
  zremrangebyscore: removing('score'),
  zremrangebylex: removing('lex'),
  zpopmin: popping(false),
  zpopmax: popping(true),
  bzpopmin: blockingPop(false),
  bzpopmax: blockingPop(true),
  zmpop(db, words) {
    const { keys, count, isReverse } = parseMultiPop(words.slice(1), 'min', 'max')
    return popFirst(db, keys, count, isReverse) ?? nullArray
  },
  bzmpop(db, words) {
    const { keys, count, isReverse } = parseMultiPop(words.slice(2), 'min', 'max')
    const timeoutMs = timeoutMsOf(words[1])
    return popFirst(db, keys, count, isReverse) ?? new Blocked(keys, timeoutMs, words)
  },
  zunion: combining('union', false),
  zinter: combining('inter', false),
  zdiff: combining('diff', false),
  zunionstore: combining('union', true),
  zinterstore: combining('inter', true),
  zdiffstore: combining('diff', true),
  zintercard(db, words) {
    const inputs = openInputs(db, words[0], words.slice(1))
    return take(intersect(inputs), parseCardinalityLimit(words, 2 + inputs.length)).length
  },
  zrandmember: randomMembers(openSortedSet, 'withscores', scoreReply),
  zscan: scanMembers(openSortedSet, ([member, score]) => [
    member,
    formatDouble(readSortableDouble(score)),
  ]),
}
