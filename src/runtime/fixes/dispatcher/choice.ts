/** Decides which of undici's dispatchers, if any, a call of `fetch` must go through. */

export interface Dispatcher {
  dispatch(options: object, handler: object): unknown
  readonly isMockActive?: boolean
}

/** Every version of undici sets the first. undici 8 puts an adapter for the second there. */
const firstKey = Symbol.for('undici.globalDispatcher.1')
const secondKey = Symbol.for('undici.globalDispatcher.2')
/** Holds the option `dispatcher` of a `Request`. */
export const requestKey = Symbol.for('fnd.dispatcher')

type Holder = Record<symbol | 'dispatcher', Dispatcher | undefined>

/** The dispatcher that the call itself names. */
export function ownDispatcherOf(input: unknown, init: unknown): Dispatcher | undefined {
  return (init as Holder | undefined)?.dispatcher ?? (input as Holder | undefined)?.[requestKey]
}

/** Ignores the agent that undici installs when it is loaded, which asks for nothing. */
export function globalDispatcher(): Dispatcher | undefined {
  const first = (globalThis as unknown as Holder)[firstKey]
  const second = (globalThis as unknown as Holder)[secondKey]
  const isAdapter = second !== undefined && first?.constructor?.name === 'Dispatcher1Wrapper'
  if (first && !isAdapter && !isPlainAgent(first)) return first
  return second && !isPlainAgent(second) ? second : undefined
}

const plainAgents = new WeakMap<Dispatcher, boolean>()

/** Whatever is not recognised counts as configured, so that no guard is skipped. */
function isPlainAgent(dispatcher: Dispatcher): boolean {
  // Interceptors replace this method.
  if (dispatcher.dispatch !== Object.getPrototypeOf(dispatcher)?.dispatch) return false
  if (!plainAgents.has(dispatcher)) plainAgents.set(dispatcher, hasDefaultOptions(dispatcher))
  return plainAgents.get(dispatcher) === true
}

function hasDefaultOptions(dispatcher: Dispatcher): boolean {
  const { constructor: type } = dispatcher
  if (type.name !== 'Agent' || Object.getPrototypeOf(type).name !== 'DispatcherBase') return false
  const { options, factory, maxRedirections } = Object.fromEntries(
    Object.getOwnPropertySymbols(dispatcher).map(key => [
      key.description,
      Reflect.get(dispatcher, key),
    ]),
  )
  if (!(options instanceof Object) || factory?.name !== 'defaultFactory' || maxRedirections) {
    return false
  }
  return Object.entries(options).every(
    ([name, value]) => value === undefined || (name === 'maxOrigins' && value === Infinity),
  )
}
