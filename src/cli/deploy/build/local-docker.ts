/** The caller's `docker` or `podman` command, which knows their daemon, builder and logins. */

import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { tryParseJson } from '../../../base/parse/json-text.ts'
import type { ImageProgram } from '../../../model/images/entry-point.ts'
import { parseReference, repositoryOf } from '../../../model/images/reference.ts'
import {
  architectureOf,
  builtAsLabel,
  builtForLabel,
  ownImageDomain,
} from '../../../model/images/stored-image.ts'
import type { DeclaredVolumes } from '../../../model/images/volumes.ts'
import { exposedPortsOf } from '../../../model/network/tunnel-ports.ts'
import type { SavedImage } from '../../../store/bundles/images/saved.ts'
import { runTool } from '../../project/run-tool.ts'
import type { Session } from '../../session.ts'
import { platformsOf } from '../server.ts'
import {
  imageIdOf,
  isPodman,
  newBuildName,
  removeBuildName,
  removeOldBuilds,
  replaceStages,
} from './build-names.ts'
import type { ImageBuild, StoredBuild } from './inputs.ts'
import { StageReader } from './stages.ts'

export interface LocalImage extends DeclaredVolumes, ImageProgram {
  /** The TCP ports of the image's `EXPOSE`. */
  readonly ports: readonly number[]
  readonly id: string
  /** An image for several platforms reports that of this machine. */
  readonly architecture: string
  /** podman and containerd's store give a registry's kind of digest to built images too. */
  readonly origin: 'built' | 'registry' | 'unknown'
  /** The image's names by digest (`RepoDigests`). */
  readonly digests: readonly string[]
  /** The digest in containerd's store, unless the registry is known to have had it. */
  readonly unconfirmedDigest: string | undefined
  /** Unlike the id in containerd's store, this ignores the attestations that each build adds. */
  readonly contentHash: string
  /** The image was neither imported, nor is a registry known to have it. */
  readonly isLocalBuild: boolean
  /** The image has `ONBUILD` instructions. */
  readonly hasBuildTriggers: boolean
}

const inspectTimeoutMs = 20_000

function findTool(): string | undefined {
  return ['docker', 'podman'].find(name => Bun.which(name) !== null)
}

export function requireTool(): string {
  const tool = findTool()
  if (tool !== undefined) return tool
  throw new CliError('failed', 'building its image requires docker or podman', {
    hint: 'install one, or deploy an existing image, or the code with its start command',
  })
}

/**
 * Builds for the architecture of the node that takes the deploy, and shows the tool's output.
 * Returns a name that only this build has, which the caller must pass to `releaseBuild`.
 */
export async function buildForServer(
  { client, terminal, host }: Pick<Session, 'client' | 'terminal' | 'host'>,
  build: ImageBuild,
  stored: StoredBuild,
): Promise<string> {
  const { buildWarnings, checkBuildSecrets, refuseIgnoredFiles } = await import('./inputs.ts')
  const { writeMarkedDockerfile } = await import('./secret-cache.ts')
  const tool = requireTool()
  checkBuildSecrets(build, host.env)
  refuseIgnoredFiles(build)
  const warnings = buildWarnings(build, stored)
  const cpu = (await platformsOf(client))[0]?.cpu
  const platform = cpu === undefined ? [] : ['--platform', `linux/${architectureOf(cpu)}`]
  const hasSecrets = build.secrets.length > 0
  // Secrets need BuildKit, which Docker uses by default only since version 23.
  const env = hasSecrets ? { DOCKER_BUILDKIT: '1', ...host.env } : undefined
  // podman's cache ignores the mounts of a step too.
  const usesCache = build.usesCache && !(hasSecrets && (await isPodman(tool)))
  const ownName = newBuildName()
  const replacedId = await imageIdOf(tool, build.image)
  const stages = new StageReader()
  const scratch = await mkdtemp(join(tmpdir(), 'fnd-build-'))
  try {
    const file = hasSecrets ? writeMarkedDockerfile(build, host.env, scratch) : build.file
    const flags = [...platform, ...buildFlagsOf({ ...build, file, usesCache }), '--tag', ownName]
    await runTool([tool, 'build', ...flags, '.'], build.dir, env, `${tool} build`, line =>
      stages.read(line),
    )
  } finally {
    await rm(scratch, { recursive: true })
    if (stages.ids.size > 0)
      await replaceStages(tool, `${build.owner} ${build.image}`, [...stages.ids])
    // The warnings come last, because the build's long output would hide them, and they may explain
    // its failure.
    for (const text of warnings) terminal.note(text)
  }
  const failure = await removeOldBuilds(tool, build.image, replacedId)
  if (failure !== undefined)
    terminal.note(`warning: cannot remove old builds of ${build.image}: ${failure}`)
  return ownName
}

/** Gives a new unique name, as `buildForServer` does, to an image that this deploy has built. */
export async function reuseBuild(id: string): Promise<string> {
  const ownName = newBuildName()
  await runTool([requireTool(), 'tag', id, ownName], '.')
  return ownName
}

/** Removes a build's unique name. The image then stays only if it has another name. */
export function releaseBuild(ownName: string): Promise<void> {
  return removeBuildName(requireTool(), ownName)
}

function buildFlagsOf(build: ImageBuild): string[] {
  const { image, owner, file, args, target, secrets, usesCache } = build
  const pairsOf = (fields: object): string[] => Object.entries(fields).map(pair => pair.join('='))
  return [
    ...['--tag', image, '--file', file, '--label', `${builtAsLabel}=${image}`],
    ...['--label', `${builtForLabel}=${owner}`],
    ...pairsOf(args).flatMap(pair => ['--build-arg', pair]),
    ...(target === undefined ? [] : ['--target', target]),
    ...(usesCache ? [] : ['--no-cache']),
    ...secrets.flatMap(secret => ['--secret', pairsOf(secret).join()]),
  ]
}

/** Gives a build a second name, so that it is not removed as an old one. */
export function keepBuild(image: string, digest: string): Promise<void> {
  const name = `${ownImageDomain}/unstored:${digest.slice(-64)}`
  return runTool([requireTool(), 'tag', image, name], '.')
}

/** Pushes the build as `image`. Returns the build's unique name, which replaces `ownName`. */
export async function pushBuild(ownName: string, image: string, scratch: string): Promise<string> {
  const tool = requireTool()
  if (!(await isPodman(tool))) {
    await runTool([tool, 'push', image], '.')
    return ownName
  }
  const file = join(scratch, 'digest')
  await runTool(
    [tool, 'push', '--digestfile', file, ownName, image],
    '.',
    undefined,
    `${tool} push ${image}`,
  )
  // podman also lists digests that no registry has, so the name records the one that was pushed.
  const name = `${ownName}-${(await readFile(file, 'utf8')).trim().slice(-64)}`
  await runTool([tool, 'tag', ownName, name], '.')
  await removeBuildName(tool, ownName)
  return name
}

/** Returns the name of a pushed build by digest, since another deploy may have moved `image`. */
export async function pushedNameOf(ownName: string, image: string): Promise<string> {
  const reference = parseReference(image)
  if (reference === undefined) return image
  const recorded = /[\da-f]{64}$/.exec(ownName)?.[0]
  if (recorded !== undefined) return `${image}@sha256:${recorded}`
  const pushed = ((await findLocalImage(ownName))?.digests ?? [])
    .flatMap(one => parseReference(one) ?? [])
    .find(one => repositoryOf(one) === repositoryOf(reference))
  if (pushed !== undefined) return `${image}@${pushed.digest}`
  throw new CliError('failed', `another build took the name ${image}, and was pushed instead`, {
    hint: 'run the deploy again',
  })
}

/** Undefined also without a tool or a daemon, which a deploy from a registry does not need. */
export async function findLocalImage(name: string): Promise<LocalImage | undefined> {
  const tool = findTool()
  if (tool === undefined) return undefined
  const command = [tool, 'image', 'inspect', '--', name]
  const child = Bun.spawn(command, { stderr: 'ignore', timeout: inspectTimeoutMs })
  const found = Object(tryParseJson(await child.stdout.text()))[0]
  if (typeof found?.Id !== 'string') return undefined
  const origin = originOf(found.Id, found.RepoDigests ?? [])
  // Since Docker 29, `Identity` records pulls and pushes.
  const isUnconfirmed =
    origin === 'unknown' && found.Id.startsWith('sha256:') && !found.Identity?.Pull?.length
  const content = [
    found.Architecture,
    found.Created,
    found.Config,
    found.RootFS?.Layers ?? found.Id,
  ]
  return {
    id: found.Id,
    architecture: found.Architecture ?? '',
    origin,
    unconfirmedDigest: isUnconfirmed ? found.Id : undefined,
    contentHash: Bun.SHA256.hash(JSON.stringify(content), 'hex'),
    isLocalBuild: (origin === 'built' || isUnconfirmed) && !/^imported from/i.test(found.Comment),
    hasBuildTriggers: found.Config?.OnBuild?.length > 0,
    digests: found.RepoDigests ?? [],
    volumes: Object.keys(found.Config?.Volumes ?? {}),
    ports: exposedPortsOf(found.Config?.ExposedPorts),
    workingDir: found.Config?.WorkingDir ?? '',
    entrypoint: found.Config?.Entrypoint ?? [],
    cmd: found.Config?.Cmd ?? [],
  }
}

function originOf(id: string, digests: readonly string[]): LocalImage['origin'] {
  if (digests.every(one => one.startsWith('localhost/'))) return 'built'
  const isOfPodman = !id.startsWith('sha256:')
  return isOfPodman || digests.some(one => one.endsWith(id)) ? 'unknown' : 'registry'
}

/** Writes the image's files below `dir`, for one of the `architectures` if the daemon has that. */
export async function saveLocalImage(
  { id, architecture }: LocalImage,
  dir: string,
  architectures: readonly string[],
): Promise<SavedImage> {
  // If the image has several platforms, `docker save` otherwise gives that of this machine.
  for (const wanted of architectures.includes(architecture) ? [] : new Set(architectures)) {
    try {
      return await save(['--platform', `linux/${wanted}`, id], dir, 'ignore')
    } catch (error) {
      // The image lacks that platform, or the tool is podman or older than Docker 28.
      if (!(error instanceof CliError)) throw error
    }
  }
  return save([id], dir, 'inherit')
}

async function save(
  args: string[],
  dir: string,
  stderr: 'ignore' | 'inherit',
): Promise<SavedImage> {
  const { readSavedImage } = await import('../../../store/bundles/images/saved.ts')
  const tool = requireTool()
  const own = await mkdtemp(join(dir, 'saved-'))
  await using child = Bun.spawn([tool, 'save', ...args], { stderr })
  async function* archive(): AsyncGenerator<Uint8Array> {
    yield* child.stdout
    const code = await child.exited
    if (code !== 0) throw new CliError('failed', `${tool} save failed with exit code ${code}`)
  }
  return await readSavedImage(archive(), own)
}
