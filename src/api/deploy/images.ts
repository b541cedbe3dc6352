/** Container images: lists the pulls in progress, and pulls an image before a deploy. */

import { FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { Bundles } from '../../cluster/files/bundle-port.ts'
import { operationalError } from '../../cluster/files/kind.ts'
import type { ImageSpec } from '../../exec/docker/images/images.ts'
import type { PullStatus } from '../../exec/docker/images/pulls.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { ImageProgram } from '../../model/images/entry-point.ts'
import { isReference } from '../../model/images/reference.ts'
import { type DeclaredVolumes, uncoveredVolumes } from '../../model/images/volumes.ts'
import { treeFilesMax } from '../../model/objects.ts'
import type { SavedImage } from '../../store/bundles/images/saved.ts'
import { copyTree, framesOf } from '../../store/bundles/trees/frames.ts'
import type { PullEvent } from '../../wire/images.ts'
import { type AdminDeps, withAdminRequest } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonLinesHeaders, jsonResponse, timeText } from '../objects/json.ts'
import { recordUpload } from './bundles.ts'

/** What the API needs of the driver's images. */
export interface Images {
  prepare(spec: ImageSpec, isPullGiven: boolean, clientDigest?: string): Promise<PreparedImage>
  save<T>(spec: ImageSpec, bytesMax: number, use: (saved: SavedImage) => Promise<T>): Promise<T>
  readonly pulls: readonly PullStatus[]
  readonly stats: { readonly images: number; readonly bytes: number; readonly removed: number }
}

interface PreparedImage extends Partial<DeclaredVolumes>, Partial<ImageProgram> {
  readonly id: string
  readonly pin: string
  readonly isLocal?: boolean
  readonly layers?: string
  readonly ports?: readonly number[]
}

type ImagesDeps = AdminDeps & { readonly images: Images; readonly bundles: Bundles }

const progressEveryMs = 250

function pullFrom(text: string | undefined): ImageSpec['pull'] {
  if (text === undefined || text === '' || text === 'missing') return 'missing'
  if (text === 'always' || text === 'never') return text
  throw invalidField('pull', 'must be missing, always or never')
}

export function imagesApi(deps: ImagesDeps): RouteHandlers {
  const { state, images } = deps
  return {
    'GET /fnd/v1/images': () => {
      const { images: count, bytes, removed } = images.stats
      return jsonResponse({ images: count, bytes, removed, pulls: images.pulls.map(pullToWire) })
    },
    'POST /fnd/v1/images/prepare': ({ body, request }) => {
      const {
        app_id: appId,
        image,
        pull,
        volumes: paths = [],
        may_be_service: isService = false,
      } = body
      if (appId !== '' && state.app(appId) === undefined) throw new FndError('app-not-found')
      if (!isReference(image)) {
        const message = `image: "${image}" is not a reference to an image`
        throw new FndError('image-invalid', { field: 'image', message })
      }
      const volume = { name: '', user: '', paths, version: '' }
      const appName = state.app(appId)?.name ?? deps.guard.adminRequestOf(request).app
      const spec = { appId, appName, fnId: '', image, pull: pullFrom(pull), volume, isService }
      // A slow registry may outlast the idle timeout.
      holdConnection(request)
      const work = body.store
        ? storeImage(deps, spec, request)
        : images.prepare(spec, Boolean(pull), body.local_digest)
      work.catch(cause => deps.guard.adminRequestOf(request).work?.failed(cause))
      const stream = progressStream(images, work, spec)
      return new Response(stream, {
        headers: jsonLinesHeaders,
      })
    },
  }
}

/** Copies an image from this node's daemon to a majority of the voters, as an upload would. */
async function storeImage(
  deps: ImagesDeps,
  spec: ImageSpec,
  request: Request,
): Promise<PreparedImage> {
  const limits = { bytesMax: deps.config.limits.bundleBytesMax, filesMax: treeFilesMax }
  const own = withAdminRequest(deps, request)
  try {
    return await deps.images.save(spec, limits.bytesMax, async saved => {
      await copyTree(({ ids }) => deps.bundles.putTree(saved.hash, framesOf(saved, ids), limits))
      if (!own.adminRequest.mayUseBundle(saved.hash)) await recordUpload(own, saved.hash)
      return { id: saved.id, pin: saved.id, layers: saved.hash }
    })
  } catch (cause) {
    throw operationalError(cause, 'store-failed')
  }
}

function pullToWire({ image, startedMs, ...progress }: PullStatus) {
  return { image, started_at: timeText(startedMs), ...progressToWire(progress) }
}

function progressToWire(progress: Omit<PullStatus, 'image' | 'startedMs'>) {
  const { layers, layersDone, bytes, bytesDone } = progress
  return { layers, layers_done: layersDone, bytes, bytes_done: bytesDone }
}

/** A client that disconnects stops the progress report, but the pull continues. */
function progressStream(
  images: Images,
  work: Promise<PreparedImage>,
  { image, volume }: ImageSpec,
): ReadableStream<Uint8Array> {
  const encoder = new TextEncoder()
  let timer: Disposable | undefined
  return new ReadableStream<Uint8Array>({
    start(controller) {
      const write = (line: PullEvent) =>
        controller.enqueue(encoder.encode(`${JSON.stringify(line)}\n`))
      const report = () => {
        const pull = images.pulls.find(one => one.image === image)
        if (pull !== undefined) write({ status: 'pulling', ...progressToWire(pull) })
      }
      const finish = (line: PullEvent) => {
        if (timer === undefined) return
        timer?.[Symbol.dispose]()
        write(line)
        controller.close()
      }
      timer = every(systemClock, 'reporting the progress of a pull', progressEveryMs, report)
      work.then(
        ({
          id,
          pin,
          isLocal,
          layers,
          volumes = [],
          workingDir = '',
          entrypoint = [],
          cmd = [],
          ports = [],
        }) => {
          const uncovered = uncoveredVolumes({ volumes, workingDir }, volume?.paths)
          finish({
            status: 'ready',
            id,
            digest: pin,
            ...(isLocal && { is_local: true }),
            ...(layers && { layers }),
            ...(uncovered.length > 0 && { uncovered_volumes: uncovered }),
            ...(ports.length > 0 && { ports: [...ports] }),
            ...(entrypoint.length > 0 && { entrypoint: [...entrypoint], cmd: [...cmd] }),
          })
        },
        cause => {
          if (!(cause instanceof FndError)) throw cause
          finish({ status: 'failed', message: cause.message, code: cause.code })
        },
      )
    },
    cancel() {
      timer?.[Symbol.dispose]()
      timer = undefined
    },
  })
}
