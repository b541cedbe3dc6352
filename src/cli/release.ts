/** The server's side of a deploy: bundle, app, function and trigger, made or changed as needed. */
import { createReadStream } from 'node:fs'
import { Readable } from 'node:stream'
import type { BundleContent } from './bundle.ts'
import { checkBundleSize } from './bundle-size.ts'
import type { FndClient } from './client.ts'
import { CliError } from './failure.ts'
import {
  endpointOf,
  httpEndpoint,
  invokeEndpoint,
  type WireApp,
  type WireFn,
  type WireTrigger,
} from './objects.ts'
import { type FnOptions, fnFieldsFrom } from './options.ts'
import { type PackedBundle, packBundle } from './pack.ts'
import { annotationsOf, checkPlace, digestKey, sourceKey, taken } from './release-place.ts'
import type { Session } from './session.ts'
import type { WireVersion } from './versions.ts'

export interface ReleaseOptions extends FnOptions {
  readonly app: string
  readonly name: string
  readonly path?: string
  readonly trigger: boolean
  /** A host name of its own. */
  readonly host?: string
  /** Whether the code is started once before anything is changed. */
  readonly check?: boolean
  /** The file that the code comes from. */
  readonly source?: string
  /** Whether its name was given, and not made from that of the file. */
  readonly isNamed?: boolean
  /** The share of calls for the new version; false: none. */
  readonly traffic?: number | false
}

/** What `fnd deploy --json` prints. */
export interface Deployed {
  readonly app: string
  readonly fn: string
  readonly app_id: string
  readonly fn_id: string
  /** The trigger's URL; null where the function has none. */
  readonly url: string | null
  readonly invoke_url: string
  /** Where it answers besides, with `--host`. */
  readonly host_url?: string
  /** Absent where the server is too old to keep versions. */
  readonly version?: number
  /** Set where the version did not become the current one: its own address, and its share. */
  readonly staged?: { readonly url: string; readonly percent: number }
  /** What the deploy changed for the function's other versions. */
  readonly note?: string
}

/** What a function is made from. */
export interface Code {
  readonly image: string
  /** What `fnd.io/digest` is to say; null: nothing. */
  readonly digest: string | null
  /** The code has routes of its own. */
  readonly isApp?: boolean
}

export async function release(
  session: Pick<Session, 'client' | 'terminal'>,
  content: BundleContent,
  given: ReleaseOptions,
): Promise<Deployed> {
  await checkBundleSize(session.client, content.files)
  const { source: typed, isNamed, ...place } = given
  // With `--name`, a function from another file may be replaced.
  const source = await checkPlace(session.client, isNamed === true ? place : given)
  const options = { ...place, ...(typed === undefined ? {} : { source: source ?? typed }) }
  await using packed = await packBundle(content)
  await upload(session, packed)
  const image = `bundle:${packed.id}`
  const isApp = options.check === true && (await tryStart(session.client, image, options))
  // Without `await`, a refusal would be unhandled while the file is removed.
  return await releaseCode(session.client, { image, digest: null, isApp }, options)
}

/**
 * Fails as the first call would; tells whether the code has routes of its own. A server of an older
 * version does not know how to try.
 */
async function tryStart(
  client: FndClient,
  image: string,
  options: ReleaseOptions,
): Promise<boolean> {
  const fn = { name: options.name, image, ...fnFieldsFrom(options) }
  const response = await client.send(`/fnd/v1/trials?app=${encodeURIComponent(options.app)}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(fn),
  })
  if (response.ok) return ((await response.json()) as { is_app?: boolean }).is_app === true
  if (response.status === 404) return false
  const failure = await client.failure(response)
  throw response.status < 500 ? failure : startFailure('the code', failure)
}

export function startFailure(subject: string, { message }: CliError): CliError {
  const reason = /(?:check the logs|exit code \d+): ([\s\S]*)$/.exec(message)?.[1] ?? message
  // Stack traces are shown without the bundle's directory on the server.
  const told = reason.replaceAll(/\/fn\/|\/\S*\/sha256-[0-9a-f]{64}\//g, '')
  return new CliError(
    'failed',
    `${subject} does not start, and nothing was changed\n${told.trim()}`,
    { hint: startHints.find(([cause]) => cause.test(message))?.[1] ?? startHint },
  )
}

const startHint =
  'settings that it needs are given with --config; fnd deploy --no-check deploys it all the same'
const startHints = [
  [/read-only file system/i, 'deployed files are read-only: write below /tmp'],
  [/out of memory/, 'give it more with --memory, in MB'],
  [
    /initialization timed out/,
    'does it listen on $PORT or a fixed port? FND_HOT_START_TIMEOUT_MSECS gives it longer',
  ],
] as const

/** Function, app and address in one change: all of it, or nothing. */
export async function releaseCode(
  client: FndClient,
  code: Code,
  options: ReleaseOptions,
): Promise<Deployed> {
  const response = await client.send('/fnd/v1/deploys', {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(deployOf(code, options)),
  })
  if (response.status === 404) {
    if (options.traffic !== undefined)
      throw new CliError('failed', `the server at ${client.url} is too old to keep versions`)
    const { releaseInSteps } = await import('./release-steps.ts')
    return releaseInSteps(client, code, options)
  }
  if (!response.ok) {
    const failure = await client.failure(response)
    if (!failure.message.includes('same type and source')) throw failure
    throw taken(options.app, failure)
  }
  const deployed = deployedFrom(client, (await response.json()) as Released)
  const { host } = options
  return host === undefined ? deployed : { ...deployed, host_url: hostUrl(client.url, host) }
}

export function percentOf({ traffic }: Pick<ReleaseOptions, 'traffic'>): number | undefined {
  return traffic === false ? 0 : traffic
}

export function deployedFrom(client: FndClient, released: Released): Deployed {
  const { app, fn, trigger, version, widened_from } = released
  const staged = { url: version.url ?? version.invoke_url, percent: version.percent }
  return {
    app: app.name,
    fn: fn.name,
    app_id: app.id,
    fn_id: fn.id,
    url: trigger === null ? null : (endpointOf(trigger, httpEndpoint) ?? null),
    invoke_url: endpointOf(fn, invokeEndpoint) ?? `${client.url}/invoke/${fn.id}`,
    version: version.version,
    ...(version.current ? {} : { staged }),
    ...(widened_from === undefined ? {} : { note: widenedNote(released) }),
  }
}

function widenedNote({ app, fn, trigger, version, widened_from: former }: Released): string {
  const others = version.current ? 'an earlier version' : 'the current version'
  return (
    `${app.name}/${fn.name}: ${former} became ${trigger?.source} for all versions, ` +
    'and a rollback does not undo that\n' +
    `${others} now sees the path / instead of /t/${app.name}${former}; ` +
    `to undo it, deploy its code with --path ${former}`
  )
}

export interface Released {
  readonly version: WireVersion
  readonly app: WireApp
  readonly fn: WireFn
  readonly trigger: WireTrigger | null
  readonly widened_from?: string
}

function deployOf({ image, digest, isApp = false }: Code, options: ReleaseOptions): object {
  const { app, name, path, host, source } = options
  const fields = fnFieldsFrom(options)
  const annotations = {
    // An empty value removes the key; that of another image must not stay.
    [digestKey]: digest ?? '',
    ...annotationsOf(fields),
    ...(source === undefined ? {} : { [sourceKey]: source }),
  }
  return {
    ...fields,
    percent: percentOf(options),
    ...{ app, name, image, annotations, is_app: isApp, has_trigger: options.trigger },
    ...(path === undefined ? {} : { source: `/${path.replace(/^\/+/, '')}` }),
    ...(host === undefined ? {} : { host: host.toLowerCase() }),
  }
}

/** The host's URL at the server's port, which is right where no proxy is in front. */
export function hostUrl(server: string, host: string): string {
  const { protocol, port } = new URL(server)
  const [name = '', ...path] = host.toLowerCase().split('/')
  const place = path.join('/').replace(/\*$/, '')
  return `${protocol}//${name}${port === '' ? '' : `:${port}`}/${place}`
}

export async function upload(
  session: Pick<Session, 'client' | 'terminal'>,
  packed: PackedBundle,
): Promise<void> {
  const path = `/fnd/v1/bundles/${packed.id}`
  const { client, terminal } = session
  const head = await client.send(path, { method: 'HEAD' })
  if (head.ok) return
  if (head.status !== 404) {
    // An answer to HEAD carries no message of its own.
    if (head.status === 401 || head.status === 403) throw await client.failure(head)
    throw new CliError('failed', `the server answered ${head.status} when asked for the bundle`)
  }
  const totalMb = packed.bytes / 1e6
  let sentBytes = 0
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const chunk of createReadStream(packed.path, { highWaterMark: 256 * 1024 })) {
      sentBytes += (chunk as Uint8Array).byteLength
      const percent = Math.floor((100 * sentBytes) / packed.bytes)
      terminal.progress(`uploading ${totalMb.toFixed(1)} MB: ${percent} %`)
      yield chunk as Uint8Array
    }
  }
  const response = await client.send(path, {
    method: 'PUT',
    headers: { 'content-type': 'application/x-tar' },
    body: Readable.toWeb(Readable.from(chunks())) as unknown as ReadableStream,
  })
  terminal.clearProgress()
  if (!response.ok) throw await client.failure(response)
}
