/** Finds the checks that a gateway would make before it calls a function. */
import { basename, dirname, join, resolve } from 'node:path'
import { parseDocument } from 'yaml'
import { textAt } from '../files.ts'
import { relativePath } from '../platform.ts'
import { manifestOf } from '../trace/package-json.ts'
import { configAt } from './middleware.ts'
import { dirsAbove, isFile } from './rule.ts'
import { itemsOf } from './site-config.ts'

/** The files of the Serverless Framework, SAM and Supabase that protect this entry file. */
export function gatewayFiles(entry: string): string[] {
  const own = dirsAbove(dirname(entry))
  // Each function of such a project may have a package.json of its own.
  const dirs = [...own, ...[1, 2, 3].map(levels => resolve(own.at(-1) ?? '', '../'.repeat(levels)))]
  const isEntry = (root: string, handler: string) =>
    sourceOf(root, resolve(root, handler)) === sourceOf(root, entry)
  return [
    ...dirs.flatMap(dir => protectingFiles(dir, handler => isEntry(dir, handler))),
    ...supabaseFiles(entry),
  ]
}

const lambdaAdapter = /serverless-(?:http|express)|^@fastify\/aws-lambda$/

/** The same for a web service that an adapter has made a handler of. */
export function gatewayFilesOfService(dir: string): string[] {
  const isAdapted = Object.keys(Object(manifestOf(dir).dependencies)).some(name =>
    lambdaAdapter.test(name),
  )
  return isAdapted ? protectingFiles(dir, () => true) : []
}

function protectingFiles(dir: string, isDeployed: (handler: string) => boolean): string[] {
  return Object.entries({ serverless: serverlessHandlers, template: samHandlers }).flatMap(
    ([stem, handlersOf]) =>
      ['yml', 'yaml', 'json']
        .map(extension => join(dir, `${stem}.${extension}`))
        .filter(file => isFile(file) && handlersOf(yamlAt(file)).some(isDeployed)),
  )
}

type Config = Record<string, unknown>

/** Drops a handler's export or a file's extension, and the directory of a source or a build. */
function sourceOf(root: string, path: string): string {
  return relativePath(root, path)
    .replace(/\.\w+$/, '')
    .replace(/(?<=^|\/)(?:src|dist|\.?build)\//g, '')
}

/** A tag such as `!Ref` leaves its value as it is. */
function yamlAt(file: string): Config {
  const document = parseDocument(textAt(file), {
    logLevel: 'silent',
    merge: true,
    uniqueKeys: false,
  })
  try {
    return Object(document.toJS())
  } catch {
    // An alias has no anchor, so the platform could not deploy this file either.
    return {}
  }
}

function valueAt(value: unknown, ...keys: string[]): unknown {
  return keys.reduce((outer, key) => Object(outer)[key], value)
}

function valuesOf(map: unknown): Config[] {
  return itemsOf(Object.values(Object(map)))
}

function serverlessHandlers({ functions, provider }: Config): string[] {
  const hasPolicy =
    valueAt(provider, 'apiGateway', 'resourcePolicy') ?? valueAt(provider, 'resourcePolicy')
  const isPrivateApi = /^private$/i.test(String(valueAt(provider, 'endpointType')))
  const isChecked = ({ http, httpApi, alb, websocket }: Config) =>
    [http, httpApi, alb, websocket].some(
      one => valueAt(one, 'authorizer') || valueAt(one, 'private'),
    ) ||
    (http && (hasPolicy || isPrivateApi))
  return valuesOf(functions)
    .filter(({ events, url }) => itemsOf(events).some(isChecked) || valueAt(url, 'authorizer'))
    .map(({ handler }) => String(handler))
}

function samHandlers({ Resources: resources, Globals: globals }: Config): string[] {
  const isChecked = ({ Type: type, Properties: event }: Config): boolean => {
    if (type !== 'Api' && type !== 'HttpApi') return false
    const id = valueAt(event, 'RestApiId') ?? valueAt(event, 'ApiId')
    const api = valueAt(resources, String(valueAt(id, 'Ref') ?? id), 'Properties', 'Auth')
    const auth = {
      ...Object(api ?? valueAt(globals, type, 'Auth')),
      ...Object(valueAt(event, 'Auth')),
    }
    const authorizer = auth.Authorizer ?? auth.DefaultAuthorizer ?? 'NONE'
    return authorizer !== 'NONE' || Boolean(auth.ApiKeyRequired || auth.ResourcePolicy)
  }
  return valuesOf(resources)
    .filter(({ Type: type }) => type === 'AWS::Serverless::Function')
    .map(({ Properties: own }) => ({ ...Object(valueAt(globals, 'Function')), ...Object(own) }))
    .filter(
      one => valuesOf(one.Events).some(isChecked) || one.FunctionUrlConfig?.AuthType === 'AWS_IAM',
    )
    .map(({ CodeUri: dir, Handler: handler }) =>
      join(typeof dir === 'string' ? dir : '.', String(handler)),
    )
}

/** The entry is `supabase/functions/NAME/index.ts`. */
function supabaseFiles(entry: string): string[] {
  const file = resolve(entry, '../../../config.toml')
  if (basename(dirname(file)) !== 'supabase') return []
  return valueAt(configAt(file), 'functions', basename(dirname(entry)), 'verify_jwt') ? [file] : []
}
