/** Checks histories of Redis counters and lists, for the simulation and for `npm run chaos`. */
import { checkHistory, describeVerdict, type Model, type Operation } from './linearizability.ts'

export type RedisInput =
  | { readonly kind: 'incr' | 'get' | 'pop'; readonly key: string }
  /** An `EXEC` that sets a watched counter to one more than was read. Aborts are not recorded. */
  | { readonly kind: 'swap'; readonly key: string; readonly read: number }
  | { readonly kind: 'push'; readonly key: string; readonly element: string }

/** The counter afterwards, the length after a push, or the popped element. */
export type RedisOutput = number | string | null
export type RedisOperation = Operation<RedisInput, RedisOutput>

type State = { readonly count: number; readonly list: readonly string[] }

function next({ count, list }: State, input: RedisInput): [State, RedisOutput] {
  switch (input.kind) {
    case 'get':
      return [{ count, list }, count]
    case 'incr':
      return [{ count: count + 1, list }, count + 1]
    case 'swap':
      return input.read === count
        ? [{ count: count + 1, list }, count + 1]
        : [{ count, list }, null]
    case 'push':
      return [{ count, list: [...list, input.element] }, list.length + 1]
    case 'pop':
      return [{ count, list: list.slice(1) }, list[0] ?? null]
  }
}

const model: Model<State, RedisInput, RedisOutput> = {
  initial: { count: 0, list: [] },
  keyOf: ({ key }) => key,
  step: (state, input, output) => {
    const [after, expected] = next(state, input)
    return output === undefined || output === expected ? after : undefined
  },
  textOf: ({ count, list }) => `${count} ${list}`,
}

/**
 * Returns a violation, or `undecided` if the search was too long. The history must end with reads
 * of the counters, and with pops that empty the lists.
 */
export function checkRedisHistory(
  history: readonly RedisOperation[],
  stepsMax?: number,
): string | undefined {
  for (const [key, operations] of Map.groupBy(history, ({ input }) => input.key)) {
    const miscount = findMiscount(operations)
    if (miscount !== undefined) return `${key}: ${miscount}`
  }
  const verdict = checkHistory(model, history, stepsMax)
  if (verdict.kind === 'violation') return describeVerdict(verdict)
  return verdict.kind === 'undecided' ? 'undecided' : undefined
}

/** Finds lost and repeated commands by counting, which is decided for any history. */
function findMiscount(operations: readonly RedisOperation[]): string | undefined {
  const outputs = (...kinds: string[]) =>
    operations.filter(({ input }) => kinds.includes(input.kind)).map(({ output }) => output)
  const increments = outputs('incr', 'swap')
  const pops = outputs('pop')
  const results = [...increments, ...pops].filter(output => output !== undefined && output !== null)
  if (new Set(results).size < results.length) return 'two commands had the same result'
  const highest = Math.max(0, ...outputs('incr', 'swap', 'get').map(output => Number(output ?? 0)))
  if (highest > increments.length) return `${increments.length} increments counted to ${highest}`
  const lost = operations.filter(
    ({ input, output }) =>
      input.kind === 'push' && output !== undefined && !pops.includes(input.element),
  )
  const unknownPops = pops.filter(output => output === undefined).length
  return lost.length > unknownPops ? `${lost.length} pushed elements are lost` : undefined
}
