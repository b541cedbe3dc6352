/**
 * What the default export does with its first argument: whether it uses it as a `Request`, and
 * whether it routes by its path. These labels are followed through the code:
 *
 * - `request`, its `headers`, its URL as a string (`href`) and parsed (`url`)
 * - an `event` that holds the request
 * - the `path`, its `segments`, and its `head`: the first segment, or all behind the first slash
 * - constants: a `route` such as `/users`, an `address` of fnd such as `/t/shop`, other `text`
 * - a `table` whose keys are routes
 * - a `response` that the code makes, and what a package makes of the request (`delegated`)
 */
import type { Manifest } from '../../model/manifests/manifest.ts'
import {
  type Call,
  Flow,
  functionsIn,
  nameOf,
  type Rules,
  type Scope,
  type Values,
} from './flow.ts'
import type { Traced } from './trace.ts'

type RequestUse = Pick<Manifest, 'routes' | 'takes'>

export function requestUseOf(entry: string, traced: Traced): RequestUse {
  if (!/\b(?:default|exports)\b/.test(traced.own.get(entry) ?? '')) return {}
  const { rules, handlers, routes } = follow(entry, traced, 'request')
  if (handlers.includes('worker')) return routes
  const params = functionsIn(handlers).flatMap(({ params }) => params.slice(0, 1))
  const { seen, fields } = rules
  if (fields.has('request') && fields.isSubsetOf(eventFields)) return eventUseOf(entry, traced)
  if (seen.has('gateway') && !fields.isDisjointFrom(lambdaFields)) return { takes: 'either-lambda' }
  const isEdge = /\bexport const config = \{[^}]*\b(?:path|runtime):/.test(
    traced.own.get(entry) ?? '',
  )
  const takes = argumentOf(params, rules, isEdge)
  if (takes === undefined) return {}
  return { ...routes, takes: routes.routes && seen.has('response') ? 'request' : takes }
}

/** `({ request }) => …` takes an input, unless it treats that field as a `Request`. */
function eventUseOf(entry: string, traced: Traced): RequestUse {
  const { rules, routes } = follow(entry, traced, 'event')
  const { seen, fields } = rules
  if (seen.has('method') || seen.has('router')) return { ...routes, takes: 'event' }
  const looksLikeRequest =
    fields.isSubsetOf(requestFields) && (fields.size > 0 || seen.has('response'))
  return looksLikeRequest && !seen.has('optional') ? { ...routes, takes: 'either-event' } : {}
}

function follow(entry: string, traced: Traced, argument: 'request' | 'event') {
  const rules = new RequestRules()
  const flow = new Flow(traced, rules)
  let handlers: Values = []
  let results: Values = []
  flow.settle(() => {
    handlers = flow.defaultExport(entry)
    // Compilers to CommonJS hide the export behind a getter.
    if (functionsIn(handlers).length === 0)
      handlers = [...handlers, ...flow.call(flow.named('default'), [])]
    results = flow.call(handlers, [[argument], ['package']])
  })
  const { seen } = rules
  const isRouted =
    seen.has('routing') ||
    (seen.has('lookup') && seen.has('route')) ||
    results.includes('delegated') ||
    (functionsIn(handlers).length === 0 && handlers.includes('package'))
  const routes = isRouted && !seen.has('address') ? ({ routes: true } as const) : {}
  return { rules, handlers, routes }
}

/** Undefined for an input, which may have fields of the same names as a request, but no methods. */
function argumentOf(
  params: Scope['params'],
  { seen, fields }: RequestRules,
  isEdge: boolean,
): Manifest['takes'] {
  const isNamed = params.some(param => /^\w$|^_?req/i.test(nameOf(param)))
  const isDestructured = params.some(param => param.type === 'ObjectPattern')
  const responds = seen.has('response')
  const isRead = ['url', 'method', 'headers', 'nextUrl'].some(name => fields.has(name))
  if (seen.has('method') && (responds || isNamed || isDestructured)) return 'request'
  if (isNamed && (seen.has('router') || (responds && (isRead || isEdge)))) return 'request'
  if (seen.has('input') || fields.size === 0 || !fields.isSubsetOf(requestFields)) return undefined
  const looksLikeRequest = seen.has('query')
    ? isNamed || isDestructured
    : responds && isDestructured
  return looksLikeRequest ? 'either' : undefined
}

const requestFields = new Set(['url', 'method', 'headers', 'body', 'signal'])
const eventFields = new Set(
  'request url params env cookies locals platform waitUntil setHeaders redirect'.split(' '),
)
const lambdaFields = new Set(
  'queryStringParameters pathParameters rawPath routeKey httpMethod requestContext'.split(' '),
)
const bodyMethod = /^(?:json|text|formData|blob|arrayBuffer)$/

/** Label, property, and the label of that property. */
const properties = [
  ['event', /^request$/, 'request'],
  ['event', /^url$/, 'url'],
  ['request', /^nextUrl$/, 'url'],
  ['request', /^url$/, 'href'],
  ['request', /^headers$/, 'headers'],
  ['url', /^href$/, 'href'],
  ['url', /^pathname$/, 'path'],
  ['segments', /^[01]$/, 'head'],
  ['table', /^\[\]$/, 'table'],
  ['package', /^/, 'package'],
] as const

/** Label, method, and the label of its result. */
const methods = [
  ['request', /^clone$/, 'request'],
  ['url', /^toString$/, 'href'],
  ['path', /^(?:replace|replaceAll|slice|substring|toLowerCase|trim)$/, 'path'],
  ['path', /^split$/, 'segments'],
  ['segments', /^(?:filter|map|slice)$/, 'segments'],
  ['segments', /^shift$/, 'head'],
  ['delegated', /^(?:then|catch|finally)$/, 'delegated'],
] as const

/** Label of the first argument, global function or class, and the label of its result. */
const globals = [
  ['route', /^global (?:Map|Set)$/, 'table'],
  ['href', /^global URL$/, 'url'],
  ['url', /^global URL$/, 'url'],
  ['request', /^global Request$/, 'request'],
  ['path', /^global decodeURI/, 'path'],
  ['head', /^global decodeURI/, 'head'],
] as const

type Table = readonly (readonly [string, RegExp, string])[]

function deriveLabels(table: Table, values: Values, name: string): Values {
  return table.filter(([from, by]) => values.includes(from) && by.test(name)).map(row => row[2])
}

function has(values: Values, ...labels: string[]): boolean {
  return labels.some(label => values.includes(label))
}

type Finding =
  | 'routing' // The path is compared with a route.
  | 'lookup' // The path is compared with something unknown.
  | 'route' // The code has a constant that looks like a route.
  | 'address' // The code expects fnd's own prefix in the path.
  | 'router' // The argument goes to a router.
  | 'method' // A method of `Request` is called on the argument.
  | 'input' // The argument's `url` is fetched, or may be missing.
  | 'query' // The query of the argument's `url` is read.
  | 'optional' // The code allows for a missing request.
  | 'gateway' // The code builds a response for Lambda's gateway.
  | 'response'

class RequestRules implements Rules {
  readonly seen = new Set<Finding>()
  /** The properties that are read from the argument. */
  readonly fields = new Set<string>()

  literal(value: unknown): Values {
    if (value === 1) return ['one']
    const text = value instanceof RegExp ? value.source.replaceAll('\\/', '/') : value
    if (typeof text !== 'string' || text === '') return []
    if (/^\^?\/(?:t|invoke)\/(?!:)|^t$/.test(text)) return ['address']
    const route = value instanceof RegExp ? /^\^\/|^\/\w/ : /^\^?(?:[A-Z]+[ :])?\//
    if (!route.test(text)) return ['text']
    if (text !== '/') this.seen.add('route')
    return ['route']
  }

  property(object: Values, name: string): Values {
    if (has(object, 'request')) this.fields.add(name)
    if (has(object, 'url') && name.startsWith('search')) this.seen.add('query')
    if (has(object, 'segments') && name === '[]') return ['segment']
    return [
      ...deriveLabels(properties, object, name),
      ...(name === '[]' ? functionsIn(object) : []),
    ]
  }

  /** `{ fetch }` stands for its function. */
  object(fields: ReadonlyMap<string, Values>): Values {
    if (fields.has('statusCode')) this.seen.add('gateway')
    const fetch = fields.get('fetch')
    if (fetch !== undefined) return [...fetch, 'worker']
    const spread = fields.get('...') ?? []
    if (has(spread, 'worker')) return spread
    const values = [...fields.values()].flat()
    if (has(values, 'request')) return ['options']
    return has(values, 'table')
      ? ['table']
      : this.keyed([...fields.keys()].flatMap(key => this.literal(key)))
  }

  keyed(keys: Values): Values {
    return has(keys, 'route') && !has(keys, 'path') ? ['table'] : []
  }

  operator(operator: string, left: Values, right: Values): Values {
    if (/^[!=]==?$/.test(operator)) this.#compare(left, right)
    if (operator === 'in') this.#lookUp(left, right)
    if (/^(?:!|typeof|\?\?|\|\|)$/.test(operator) && has(left, 'href')) this.seen.add('input')
    if (/^(?:!|typeof|\?\??|\|\||&&|[!=]==?)$/.test(operator) && has(left, 'request'))
      this.seen.add('optional')
    const both = [...left, ...right]
    if (operator === '+') return both.filter(one => has([one], 'path', 'route', 'address'))
    return /^(?:\?\?|\|\||&&)$/.test(operator) ? both : []
  }

  call(call: Call): Values {
    const { callee, method, self, args } = call
    const [first = []] = args
    const named = [...callee, ...self].filter(one => typeof one === 'string')
    this.#observe(call)
    if (has(named, 'global Response')) {
      this.seen.add('response')
      return ['response']
    }
    if (has(named, 'global URLPattern')) return ['pattern']
    if (has(callee, 'package')) {
      const given = args.flat()
      // Middleware gets the handler or the response too; a wrapper stands for what it wraps.
      const own = [...functionsIn(given), ...given.filter(one => has([one], 'response', 'worker'))]
      const isDelegated = own.length === 0 && has(given, 'request', 'options')
      return ['package', ...(isDelegated ? ['delegated'] : has(first, 'route') ? [] : own)]
    }
    if (has(self, 'path') && /^s(?:lice|ubstr)/.test(method) && has(first, 'one')) {
      return ['head', 'path']
    }
    return [
      ...deriveLabels(methods, self, method),
      ...named.flatMap(by => deriveLabels(globals, first, by)),
    ]
  }

  #observe({ callee, method, self, args: [first = []] }: Call): void {
    const { seen } = this
    if (has(self, 'request') && bodyMethod.test(method)) seen.add('method')
    if (has(self, 'headers') && /^(?:get|has|entries)$/.test(method)) seen.add('method')
    const isSent = has(callee, 'global fetch', 'package') || method === 'redirect'
    if (isSent && has(first, 'href', 'url')) seen.add('input')
    if (/^(?:startsWith|indexOf|match|test|exec)$/.test(method)) this.#compare(self, first)
    if (/^(?:get|has)$/.test(method)) this.#lookUp(first, self)
    if (method === 'includes' && has(first, 'path')) this.#compare(self, first)
    if (has(self, 'path') && has(first, 'address')) seen.add('address')
    if (has(self, 'pattern')) seen.add('routing')
    if (/^(?:test|exec)$/.test(method) && has(first, 'href', 'url') && !has(self, 'text')) {
      seen.add('lookup')
    }
    const isGlobal = has(self, 'global globalThis', 'global self')
    if (/^(?:fetch|handler?)$/.test(method) && has(first, 'request') && !isGlobal) {
      if (has(callee, 'package')) seen.add('routing').add('router')
      // A framework that is bundled into the project may find the path in ways of its own.
      else if (method === 'fetch') seen.add('lookup')
    }
  }

  #lookUp(key: Values, table: Values): void {
    if (has(key, 'head') || (has(key, 'path') && has(table, 'table'))) this.seen.add('routing')
  }

  #compare(left: Values, right: Values): void {
    const both = [...left, ...right]
    if (!has(both, 'path', 'head', 'segment')) return
    if (has(both, 'address')) this.seen.add('address')
    else if (has(both, 'route', 'head')) this.seen.add('routing')
    else if (!has(both, 'text')) this.seen.add('lookup')
  }
}
