/** What Netlify gives a function beyond Lambda's event and the fields of other route handlers. */
import { AsyncLocalStorage } from 'node:async_hooks'

/** The store of the running call's context, which `getContext` of `@netlify/functions` reads. */
let contexts: AsyncLocalStorage<{ readonly context: object }> | undefined

/** Whether the function is written for Netlify. */
export function isNetlify(): boolean {
  return contexts !== undefined
}

export function installNetlify(): void {
  contexts = new AsyncLocalStorage()
  const env = {
    get: (name: string) => process.env[name],
    has: (name: string) => process.env[name] !== undefined,
    set: (name: string, value: string) => void Object.assign(process.env, { [name]: value }),
    delete: (name: string) => void Reflect.deleteProperty(process.env, name),
    toObject: () => ({ ...process.env }),
  }
  const Netlify = {
    env,
    get context() {
      return contexts?.getStore()?.context ?? null
    },
  }
  const storeKey = Symbol.for('@netlify/functions/request-context-store')
  Object.assign(globalThis, { Netlify, [storeKey]: contexts })
}

/** Adds Netlify's own fields to the context of a call, and runs its handler in that context. */
export function runInNetlifyContext<T>(request: Request, context: object, run: () => T): T {
  const { FN_APP_ID: id = '', FN_APP_NAME: name = '' } = process.env
  Object.assign(context, {
    account: { id: '' },
    deploy: { context: 'production', id: '', published: true },
    requestId: request.headers.get('fn-call-id') ?? '',
    server: { region: '' },
    site: { id, name, url: new URL(request.url).origin },
    json: (value: unknown) => Response.json(value),
    log: console.log,
  })
  return contexts === undefined ? run() : contexts.run({ context }, run)
}

interface HttpEvent {
  readonly headers: Record<string, string>
  readonly rawQueryString: string
  readonly requestContext: { readonly identity: { readonly sourceIp: string } }
}

/**
 * `event` is from `httpEventOf`. Handlers for AWS must not get these fields: they take a missing
 * `queryStringParameters` for "no query", and adapters take `multiValueHeaders` for format 1.0.
 */
export function addNetlifyFields(event: object, context: object, rawUrl: string): void {
  const { headers, rawQueryString, requestContext } = event as HttpEvent
  // Handlers trust this header, so a value from the caller never stays.
  headers['x-nf-client-connection-ip'] = requestContext.identity.sourceIp
  const lists = Object.entries(headers).map(([name, value]) => [name, value.split(/\s*,\s*/)])
  Object.assign(event, {
    rawUrl,
    rawQuery: rawQueryString,
    multiValueHeaders: Object.fromEntries(lists),
    ...(!('queryStringParameters' in event) && {
      queryStringParameters: {},
      multiValueQueryStringParameters: {},
    }),
  })
  // There is no Netlify Identity, so it never has a user.
  Object.assign(context, { clientContext: {} })
}
