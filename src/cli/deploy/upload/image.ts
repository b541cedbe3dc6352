/**
 * Makes an image available to every node. The server pulls one that a registry has. Any other goes
 * into the cluster's files, from the caller's daemon or else from the server's.
 */

import { rmSync } from 'node:fs'
import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { largeTmpDir } from '../../../base/files/scratch.ts'
import type { ImageProgram } from '../../../model/images/entry-point.ts'
import { isReference } from '../../../model/images/reference.ts'
import { architectureOf, layersSetting } from '../../../model/images/stored-image.ts'
import type { PullEvent } from '../../../wire/images.ts'
import type { FndClient } from '../../client.ts'
import { listFns } from '../../objects.ts'
import type { Session } from '../../session.ts'
import { entryPointWarning, type ImagePlan } from '../build/image-mode.ts'
import {
  findLocalImage,
  keepBuild,
  type LocalImage,
  pushedNameOf,
  saveLocalImage,
} from '../build/local-docker.ts'
import { digestKey } from '../plan/conflicts.ts'
import type { CurrentPin } from '../plan/current-pin.ts'
import { platformsOf } from '../server.ts'
import { ImageIds } from './image-ids.ts'
import type { ImageVolumes } from './image-volumes.ts'
import { findKeptBuild, type RepeatedBuild } from './kept-build.ts'

export interface ImageRequest {
  /** `''` while the app does not exist. */
  readonly appId: string
  readonly image: string
  readonly pull: string | undefined
  readonly plan: ImagePlan
  readonly volumes: ImageVolumes
  /** Gets the TCP ports of the image's `EXPOSE`. */
  readonly onPorts?: (ports: readonly number[]) => void
  /** Whether the caller has just built the image, and has not pushed it. */
  readonly isBuilt?: boolean | undefined
  /** The unique name of the caller's build. Another deploy may have moved `image`. */
  readonly buildName?: string | undefined
  readonly current?: CurrentPin | undefined
  readonly repeated?: RepeatedBuild | undefined
}

type Prepared = Exclude<PullEvent, { status: 'pulling' }>

export interface ImagePin {
  /** The image's digest, or its id if it is in no registry. */
  readonly digest: string
  /** The bundle that holds the image, if it is in no registry. */
  readonly layers?: string | undefined
}

export async function provideImage(session: Session, request: ImageRequest): Promise<ImagePin> {
  const pin = (await keepEarlierBuild(session, request)) ?? (await pullOrStore(session, request))
  // Without stored layers, the daemon has the only copy, and a restart or a rollback needs it.
  if (request.isBuilt && pin.layers === undefined)
    await keepBuild(request.buildName ?? request.image, pin.digest)
  return pin
}

async function keepEarlierBuild(
  session: Session,
  request: ImageRequest,
): Promise<ImagePin | undefined> {
  const { client, terminal } = session
  const { appId, image, buildName = image, repeated, isBuilt } = request
  if (repeated === undefined || appId === '') return undefined
  const build = { ...repeated, image, isPushed: !isBuilt }
  const kept = findKeptBuild(await listFns(client, appId), build)
  const local = kept && (await findLocalImage(buildName))
  if (kept === undefined || local === undefined) return undefined
  const { digest, layers, volumes = local.volumes } = kept
  if (layers !== undefined && !(await findStored(session, request, digest))) return undefined
  request.volumes.check(session, image, { ...local, volumes }, request.plan.volumes)
  request.onPorts?.(local.ports)
  checkEntryPoint(session, request, local)
  if (!hasDigest(local, digest) && (await storedIdOf(session, local)) !== digest) {
    terminal.note(
      `${repeated.fnName} keeps its image, because its sources have not changed; ` +
        'to restart it on the new build, deploy with --update-images',
    )
  }
  return { digest, layers }
}

/** podman writes ids without `sha256:`. */
function hasDigest({ id, digests }: LocalImage, digest: string): boolean {
  return digest.endsWith(id) || digests.some(one => one.endsWith(digest))
}

/** Reads the volumes and ports of an image that the deploy does not pin, and so would not see. */
export async function inspectImage(session: Session, request: ImageRequest): Promise<void> {
  const outcome = await prepareOnServer(session, request, false)
  if (outcome.status === 'ready') return checkPrepared(session, request, outcome)
  // The start refuses an image that has another `VOLUME` than the known ones.
  if (request.volumes.areKept && !request.volumes.areKnown)
    throw new CliError('failed', `cannot read the volumes of ${request.image}: ${outcome.message}`)
}

async function pullOrStore(session: Session, request: ImageRequest): Promise<ImagePin> {
  const { image, buildName = image, pull, isBuilt } = request
  // To fnd, `none` means that there is no daemon. Docker would take it for a host name.
  const hasDaemon = session.host.env.DOCKER_HOST !== 'none'
  const mayStore = hasDaemon && pull !== 'always' && isReference(image)
  const local = mayStore ? await findLocalImage(buildName) : undefined
  const isOwn = local?.origin === 'built' || (local?.origin === 'unknown' && pull === 'never')
  if (local && (isBuilt || isOwn)) {
    return uploadImage(session, request, local)
  }
  const isPushed = request.buildName !== undefined && pull === 'always'
  const name = isPushed ? await pushedNameOf(buildName, image) : image
  return pullUnlessUnpushed(session, request, name, local)
}

/** `name` is what the server pulls. `local` is this machine's image of that name. */
async function pullUnlessUnpushed(
  session: Session,
  request: ImageRequest,
  name: string,
  local: LocalImage | undefined,
): Promise<ImagePin> {
  const { image, pull, current } = request
  // The running image came from the registry, even if the registry has deleted it since.
  const localDigest = local?.id === current?.digest ? undefined : local?.unconfirmedDigest
  const outcome = await prepareOnServer(session, { ...request, image: name, localDigest }, false)
  if (local && outcome.status === 'failed' && outcome.code === 'image-not-pushed') {
    session.terminal.note(`using this machine's ${image}, which its registry does not have`)
    return uploadImage(session, request, local)
  }
  const kept = await keepCurrent(session, request, outcome)
  if (kept !== undefined) return kept
  if (outcome.status === 'failed') {
    // A copy from the registry may be out of date.
    const isCopy = local?.origin === 'registry' && pull !== 'never'
    if (local === undefined || isCopy) throw new CliError('failed', outcome.message)
    session.terminal.note(`using this machine's ${image}; the server said: ${outcome.message}`)
    return uploadImage(session, request, local)
  }
  checkPrepared(session, request, outcome)
  if (
    local?.origin === 'unknown' &&
    ![outcome.digest, outcome.id].some(one => hasDigest(local, one))
  ) {
    session.terminal.note(
      `warning: the server takes another ${image} than this machine had; ` +
        'to deploy your own build, build it again and pass --pull never',
    )
  }
  const { digest } = outcome
  return outcome.is_local ? storeFromServer(session, request, digest) : { digest }
}

async function storeFromServer(
  session: Session,
  request: ImageRequest,
  digest: string,
): Promise<ImagePin> {
  const { ids } = memoryOf(session)
  const known = await findStored(session, request, ids.get(digest) ?? digest)
  if (known !== undefined) return known
  const stored = await prepareOnServer(session, { ...request, pull: 'never' }, true)
  if (stored.status === 'ready') {
    if (stored.digest !== digest) ids.set(digest, stored.digest)
    return { digest: stored.digest, layers: stored.layers }
  }
  warnOfUnstored(session, request.image, stored.message)
  return { digest }
}

/**
 * Returns the current pin if it stays, or undefined if the deploy follows the tag. `newest` is what
 * the tag resolves to now.
 */
async function keepCurrent(
  session: Session,
  request: ImageRequest,
  newest: Prepared,
): Promise<ImagePin | undefined> {
  const { image, current } = request
  if (current === undefined) return undefined
  const { digest, keptFor } = current
  const isReady = newest.status === 'ready'
  if (isReady ? newest.is_local || newest.digest === digest : keptFor === undefined)
    return undefined
  const exact = image.includes('@') ? image : `${image}@${digest}`
  const pinned = await prepareOnServer(session, { ...request, image: exact, pull: 'never' }, false)
  // A tag's digest also changes when only the image of another platform is rebuilt.
  const cpus = new Set((await platformsOf(session.client)).map(({ cpu }) => cpu))
  const isSame = isReady && pinned.status === 'ready' && pinned.id === newest.id && cpus.size <= 1
  if (!isSame && keptFor === undefined) return undefined
  if (pinned.status === 'ready') checkPrepared(session, request, pinned)
  if (isSame) return { digest }
  session.terminal.note(
    isReady
      ? `${keptFor} keeps its image, although ${image} has changed; ` +
          'to restart it on the new one, deploy with --update-images'
      : `warning: ${keptFor} keeps its image; cannot look for a newer one: ${newest.message}`,
  )
  return { digest }
}

function checkPrepared(
  session: Session,
  request: ImageRequest,
  prepared: Extract<Prepared, { status: 'ready' }>,
): void {
  const { uncovered_volumes: volumes = [], entrypoint = [], cmd = [] } = prepared
  // The server does not report the working directory, so only absolute paths can be compared.
  const absolute = request.plan.volumes.filter(path => path.startsWith('/'))
  request.volumes.check(session, request.image, { volumes, workingDir: '/' }, absolute)
  request.onPorts?.(prepared.ports ?? [])
  checkEntryPoint(session, request, { entrypoint, cmd })
}

function checkEntryPoint({ terminal }: Session, request: ImageRequest, image: ImageProgram): void {
  const warning = entryPointWarning(request.plan, image)
  if (warning !== undefined) terminal.note(`warning: ${request.image}: ${warning}`)
}

function warnOfUnstored({ terminal }: Session, image: string, reason: string): void {
  terminal.note(`warning: ${image} runs only where a daemon has it, and is in no backup: ${reason}`)
}

interface UploadMemory {
  /** The layers of the images that a command has sent, by id. Several services may share one. */
  readonly sentLayers: Map<string, string>
  readonly ids: ImageIds
}

const memories = new WeakMap<FndClient, UploadMemory>()

function memoryOf({ client, host }: Session): UploadMemory {
  const memory = memories.get(client) ?? { sentLayers: new Map(), ids: new ImageIds(host.env) }
  memories.set(client, memory)
  return memory
}

async function architecturesOf(client: FndClient): Promise<string[]> {
  return (await platformsOf(client)).map(({ cpu = '' }) => architectureOf(cpu))
}

/** The content hash covers only this machine's platform, even if the image has several. */
function exportKeyOf(local: LocalImage, nodes: readonly string[]): string {
  return nodes.includes(local.architecture) ? local.contentHash : `${local.id} ${nodes}`
}

/** The id that the image has in the cluster, as far as that is known without an export. */
async function storedIdOf(session: Session, local: LocalImage): Promise<string> {
  const key = exportKeyOf(local, await architecturesOf(session.client))
  return memoryOf(session).ids.get(key) ?? local.id.replace(/^(?:sha256:)?/, 'sha256:')
}

/** Finds the image among the app's functions, so that an unchanged one is not read again. */
async function findStored(
  session: Session,
  { appId }: ImageRequest,
  digest: string,
): Promise<ImagePin | undefined> {
  const { client } = session
  const stored = (appId === '' ? [] : await listFns(client, appId))
    .filter(fn => fn.annotations?.[digestKey] === digest)
    .map(fn => fn.annotations?.[layersSetting])
  for (const hash of [...stored, memoryOf(session).sentLayers.get(digest)]) {
    if (typeof hash !== 'string') continue
    const response = await client.open('HEAD /fnd/v1/bundles/:hash', { hash })
    if (response.ok) return { digest, layers: hash }
  }
  return undefined
}

async function uploadImage(
  session: Session,
  request: ImageRequest,
  local: LocalImage,
): Promise<ImagePin> {
  request.volumes.check(session, request.image, local, request.plan.volumes)
  request.onPorts?.(local.ports)
  checkEntryPoint(session, request, local)
  try {
    const id = await storedIdOf(session, local)
    return (await findStored(session, request, id)) ?? (await send(session, request, local))
  } catch (cause) {
    const reason = (cause as Error).message
    // An image that is too large to store can still run if the server's daemon has it too.
    const outcome = await prepareOnServer(session, { ...request, pull: 'never' }, false)
    if (outcome.status === 'ready' && outcome.id.endsWith(local.id)) {
      warnOfUnstored(session, request.image, reason)
      return { digest: outcome.digest }
    }
    throw new CliError('failed', `cannot upload the image ${request.image}: ${reason}`, {
      hint: "an image needs room in this machine's TMPDIR, and must fit FND_MAX_BUNDLE_SIZE",
      cause,
    })
  }
}

async function send(
  session: Session,
  { image }: ImageRequest,
  local: LocalImage,
): Promise<ImagePin> {
  const { client, terminal } = session
  const { sendTree } = await import('./tree.ts')
  const dir = await mkdtemp(join(largeTmpDir(), 'fnd-image-'))
  const remove = () => rmSync(dir, { recursive: true, force: true })
  // A signal ends the process without running `finally`.
  using _interrupt = terminal.interrupts.explain(() => {
    remove()
    return 'the next deploy sends the layers that have not arrived'
  })
  try {
    terminal.progress(`reading ${image}`)
    const nodes = await architecturesOf(client)
    const saved = await saveLocalImage(local, dir, nodes)
    if (!nodes.includes(saved.architecture)) {
      const advice = `build it with --platform linux/${nodes[0]}`
      terminal.note(`warning: ${image} is for ${saved.architecture}, which no node is; ${advice}`)
    }
    const bytes = await sendTree(session, saved)
    terminal.clearProgress()
    terminal.note(`stored this machine's ${image} in the cluster: ${mb(bytes)} MB were new`)
    const { sentLayers, ids } = memoryOf(session)
    sentLayers.set(saved.id, saved.hash)
    if (!saved.id.endsWith(local.id)) ids.set(exportKeyOf(local, nodes), saved.id)
    return { digest: saved.id, layers: saved.hash }
  } finally {
    terminal.clearProgress()
    remove()
  }
}

async function prepareOnServer(
  { client, terminal }: Session,
  {
    appId,
    image,
    pull,
    plan,
    volumes,
    localDigest,
  }: ImageRequest & { readonly localDigest?: string | undefined },
  store: boolean,
): Promise<Prepared> {
  if (store) terminal.progress(`storing ${image} in the cluster`)
  const response = await client.open('POST /fnd/v1/images/prepare', {
    body: {
      app_id: appId,
      image,
      pull,
      // Without paths, the server reports every `VOLUME`.
      volumes: volumes.areKept ? [] : plan.volumes,
      may_be_service: plan.mode !== 'function',
      ...(store && { store }),
      ...(localDigest && { local_digest: localDigest }),
    },
  })
  if (!response.ok) throw await client.failure(response)
  for await (const event of response.lines()) {
    if (event.status === 'pulling') terminal.progress(`pulling ${image}: ${textOf(event)}`)
    if (event.status === 'failed' || event.status === 'ready') {
      terminal.clearProgress()
      return event
    }
  }
  throw new CliError('failed', `${client.url} closed the connection while pulling ${image}`, {
    hint: 'run the deploy again',
  })
}

function textOf(progress: Extract<PullEvent, { status: 'pulling' }>): string {
  const { layers, layers_done: done, bytes, bytes_done: got } = progress
  const size = got > bytes ? '' : ` of ${mb(bytes)}`
  return `${mb(got)}${size} MB, ${done} of ${layers} layers`
}

function mb(bytes: number): string {
  return (bytes / 1e6).toFixed(1)
}
