/** Looks up images in the Docker daemon. */

import type { AuthConfig, HealthConfig } from 'dockerode'
import { FndError } from '../../../base/errors.ts'
import { parseReference, repositoryOf } from '../../../model/images/reference.ts'
import { layersSetting, ownImageDomain } from '../../../model/images/stored-image.ts'
import { exposedPortsOf } from '../../../model/network/tunnel-ports.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'

/** An image's `HEALTHCHECK`. A number is 0 where the image leaves it to the default. */
export interface ImageHealthCheck {
  readonly command: readonly string[]
  readonly healthIntervalS: number
  readonly healthTimeoutS: number
  readonly healthRetries: number
  readonly startPeriodS: number
}

export interface FoundImage {
  readonly id: string
  /** The manifest's digest in the repository that the lookup named. */
  readonly digest: string | undefined
  readonly env: readonly string[]
  readonly entrypoint: readonly string[]
  readonly cmd: readonly string[]
  readonly user: string
  readonly volumes: readonly string[]
  readonly workingDir: string
  /** The TCP ports of the image's `EXPOSE`, in ascending order. */
  readonly ports: readonly number[]
  readonly stopSignal: string
  readonly healthCheck?: ImageHealthCheck | undefined
  readonly bytes: number
  /** Whether the image was loaded from the cluster's files. */
  readonly isStored: boolean
  readonly labels: Readonly<Record<string, string>>
  /** The image's full names in the daemon, by tag and by digest. */
  readonly tags: readonly string[]
  readonly digests: readonly string[]
  /** Whether `digest` (or the id of a local image) names this image. */
  hasDigest(digest: string): boolean
}

/**
 * `name` is a full name or an id. Undefined when the daemon has no such image. Rejects with
 * `FndError`, like every function in this file.
 */
export async function findImage(engine: Engine, name: string): Promise<FoundImage | undefined> {
  const info = await inspect(engine, name)
  if (info === undefined) return undefined
  const config = info.Config ?? {}
  const digests = fullNames(info.RepoDigests ?? [])
  const reference = parseReference(name)
  const repository = reference === undefined ? undefined : repositoryOf(reference)
  const own = digests.find(one => repository === undefined || one.startsWith(`${repository}@`))
  return {
    id: info.Id,
    // podman lists the digests of the index and of the platform's manifest, in any order.
    digest: reference?.digest ?? own?.slice(own.indexOf('@') + 1),
    env: config.Env ?? [],
    entrypoint: listOf(config.Entrypoint),
    cmd: listOf(config.Cmd),
    user: config.User ?? '',
    volumes: Object.keys(config.Volumes ?? {}),
    workingDir: config.WorkingDir || '/',
    ports: exposedPortsOf(config.ExposedPorts),
    stopSignal: (config as { StopSignal?: string }).StopSignal || 'SIGTERM',
    healthCheck: readHealthCheck(config as HealthFields),
    bytes: info.Size ?? 0,
    isStored: config.Labels?.[layersSetting] !== undefined,
    labels: config.Labels ?? {},
    tags: fullNames(info.RepoTags ?? []),
    digests,
    hasDigest: digest => info.Id === digest || digests.some(one => one.endsWith(`@${digest}`)),
  }
}

interface HealthFields {
  readonly Healthcheck?: HealthConfig | null
  readonly Shell?: readonly string[] | null
}

function readHealthCheck({
  Healthcheck: given,
  Shell,
}: HealthFields): ImageHealthCheck | undefined {
  const [kind, ...words] = given?.Test ?? []
  if (!given || (kind !== 'CMD' && kind !== 'CMD-SHELL')) return undefined
  const secondsOf = (nanoseconds = 0): number => Math.min(86_400, Math.ceil(nanoseconds / 1e9))
  return {
    command: kind === 'CMD' ? words : [...(Shell ?? ['/bin/sh', '-c']), ...words],
    healthIntervalS: secondsOf(given.Interval),
    healthTimeoutS: secondsOf(given.Timeout),
    healthRetries: given.Retries ?? 0,
    startPeriodS: secondsOf(given.StartPeriod),
  }
}

/** podman keeps what was built on the host under `localhost/`, and finds it by its short name. */
async function inspect(engine: Engine, name: string) {
  const short = name.replace(/^docker\.io\/(library\/)?/, '')
  const found = await inspectExactly(engine, name)
  if (found !== undefined || short === name || !(await isPodman(engine))) return found
  // podman would read such a name as a digest, and fail on a shortened one.
  if (short.startsWith('sha256:')) return undefined
  const similar = await inspectExactly(engine, short)
  // podman also matches the end of a name that fnd gave to some app's build.
  const isMeant = (one: string) =>
    one.endsWith(`/${short}`) && !one.startsWith(`${ownImageDomain}/`)
  return [...(similar?.RepoTags ?? []), ...(similar?.RepoDigests ?? [])].some(isMeant)
    ? similar
    : undefined
}

export async function isPodman(engine: Engine): Promise<boolean> {
  try {
    return (await engine.facts()).isPodman
  } catch (cause) {
    // A proxy in front of the daemon may forbid this request.
    throw toPullError(cause, 'docker info')
  }
}

async function inspectExactly(engine: Engine, name: string) {
  try {
    return await engine.request(docker => docker.getImage(name).inspect())
  } catch (cause) {
    if (cause instanceof DockerError && cause.statusCode === 404) return undefined
    throw toPullError(cause, name)
  }
}

/** True only if the registry responds that it has no such manifest. Pulls nothing. */
export async function isMissingInRegistry(
  engine: Engine,
  name: string,
  authconfig: AuthConfig | undefined,
  timeoutMs: number,
): Promise<boolean> {
  try {
    const options = authconfig ? { authconfig } : {}
    await engine.request(docker => docker.getImage(name).distribution(options), timeoutMs)
    return false
  } catch (cause) {
    if (!(cause instanceof DockerError)) throw cause
    // The status alone would not do: podman responds with 404 because it lacks this route.
    return /manifest unknown|unknown manifest|artifact \S+ not found/i.test(cause.message)
  }
}

/** Strips the prefix that dockerode adds to the daemon's message. */
export function plainText(message: string): string {
  return message.replace(/^\(HTTP code \d+\) [^-]* - /, '').trim()
}

function toPullError(cause: unknown, what: string): unknown {
  if (!(cause instanceof DockerError)) return cause
  return new FndError('pull-failed', { detail: `'${what}': ${plainText(cause.message)}`, cause })
}

/** Ids of all images that the daemon has, those without a name too. */
export async function imageIds(engine: Engine): Promise<ReadonlySet<string>> {
  try {
    const images = await engine.request(docker => docker.listImages())
    return new Set(images.map(({ Id }) => Id))
  } catch (cause) {
    throw toPullError(cause, 'docker image ls')
  }
}

function listOf(value: string | readonly string[] | null | undefined): readonly string[] {
  if (value === null || value === undefined || value === '') return []
  return typeof value === 'string' ? ['/bin/sh', '-c', value] : value
}

/** The daemon shortens names of its own registry, and writes `<none>` for a missing one. */
function fullNames(names: readonly string[]): readonly string[] {
  return names.flatMap(name => {
    const reference = parseReference(name)
    if (reference === undefined) return []
    const { tag, digest } = reference
    return [`${repositoryOf(reference)}${digest === undefined ? `:${tag}` : `@${digest}`}`]
  })
}
