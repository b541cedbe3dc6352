/** Container images: lists the pulls in progress, and pulls an image before a deploy. */

import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { holdConnection } from '../../http/server/request.ts'
import { isReference } from '../../model/image-reference.ts'
import type { AdminDeps } from '../admin.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import * as wire from '../objects/schemas.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

/** What the API needs of the driver's images. */
export interface Images {
  prepare(spec: ImageSpec, isPullGiven: boolean): Promise<PreparedImage>
  readonly pulls: readonly PullStatus[]
  readonly stats: { readonly images: number; readonly bytes: number; readonly removed: number }
}

interface ImageSpec {
  readonly appId: string
  readonly fnId: string
  readonly image: string
  readonly pull: 'missing' | 'always' | 'never'
}

interface PreparedImage {
  readonly id: string
  readonly digest: string | undefined
  readonly pin: string
}

interface PullStatus {
  readonly image: string
  readonly startedMs: number
  readonly layers: number
  readonly layersDone: number
  readonly bytes: number
  readonly bytesDone: number
}

export const imagesSchema = t.Object(
  {
    images: t.Number({ description: 'Images that fnd pulled, and has not removed.' }),
    bytes: t.Number({
      description: 'Their total size. A shared layer counts once for each image.',
    }),
    removed: t.Number({ description: 'Images removed to free disk space since the node started.' }),
    pulls: t.Array(
      t.Object(
        {
          image: t.String(),
          started_at: t.String(),
          layers: t.Number(),
          layers_done: t.Number(),
          bytes: t.Number({ description: 'Total size of the layers whose size is known so far.' }),
          bytes_done: t.Number(),
        },
        { description: 'A pull in progress.' },
      ),
    ),
  },
  { description: 'Images on this node.' },
)

export const prepareBody = wire.wireObject(
  {
    app_id: t.String({ description: 'The app whose credentials are used; empty for none.' }),
    image: t.String({ description: 'A reference, as `docker pull` takes it.' }),
    pull: t.Optional(
      t.String({
        description:
          '`missing`, `always` or `never`. By default the image is pulled, unless it exists only ' +
          'locally.',
      }),
    ),
  },
  'The image to pull.',
)

const contentType = 'application/x-ndjson'
const progressEveryMs = 250
const tags = ['Images']

const listRoute = {
  detail: {
    tags,
    security,
    summary: 'Get image statistics of this node',
    description: 'Returns the number of cached images, and the pulls in progress.',
    responses: responses({ 200: json('Images', 'The images') }),
  },
}

const prepareRoute = {
  body: prepareBody,
  detail: {
    tags,
    security,
    summary: 'Pull an image',
    description:
      'Streams one JSON object a line: `{"status":"pulling", layers, layers_done, bytes, ' +
      'bytes_done}` during the pull, then `{"status":"ready", id, digest}` or ' +
      '`{"status":"failed", message, code}`. `digest` is the value for `fnd.io/digest`; for an ' +
      'image that exists only locally, it is the image id.',
    responses: responses(
      {
        200: { description: 'Progress and result', content: { [contentType]: { schema: {} } } },
      },
      400,
      404,
    ),
  },
}

function pullFrom(text: string | undefined): ImageSpec['pull'] {
  if (text === undefined || text === '' || text === 'missing') return 'missing'
  if (text === 'always' || text === 'never') return text
  throw new FndError('invalid-field', {
    field: 'pull',
    message: 'pull must be missing, always or never',
  })
}

export function imagesApi(deps: AdminDeps & { readonly images: Images }) {
  const { state, images } = deps
  return new Elysia()
    .get(
      '/fnd/v1/images',
      () => {
        const { images: count, bytes, removed } = images.stats
        return jsonResponse({ images: count, bytes, removed, pulls: images.pulls.map(pullToWire) })
      },
      listRoute,
    )
    .post(
      '/fnd/v1/images/prepare',
      ({ body, request }) => {
        const { app_id: appId, image, pull } = body
        if (appId !== '' && state.app(appId) === undefined) throw new FndError('app-not-found')
        if (!isReference(image)) {
          const message = `image: "${image}" is not a reference to an image`
          throw new FndError('image-invalid', { field: 'image', message })
        }
        const spec = { appId, fnId: '', image, pull: pullFrom(pull) }
        // A slow registry may outlast the idle timeout.
        holdConnection(request)
        const stream = progressStream(images, images.prepare(spec, Boolean(pull)), image)
        return new Response(stream, {
          headers: { 'content-type': contentType, 'cache-control': 'no-store' },
        })
      },
      prepareRoute,
    )
}

function pullToWire({ image, startedMs, ...progress }: PullStatus): object {
  return { image, started_at: timeText(startedMs), ...progressToWire(progress) }
}

function progressToWire(progress: Omit<PullStatus, 'image' | 'startedMs'>): object {
  const { layers, layersDone, bytes, bytesDone } = progress
  return { layers, layers_done: layersDone, bytes, bytes_done: bytesDone }
}

/** A client that disconnects stops the progress report, but the pull continues. */
function progressStream(
  images: Images,
  work: Promise<PreparedImage>,
  image: string,
): ReadableStream<Uint8Array> {
  const encoder = new TextEncoder()
  let timer: ReturnType<typeof setInterval> | undefined
  return new ReadableStream<Uint8Array>({
    start(controller) {
      const write = (line: object) =>
        controller.enqueue(encoder.encode(`${JSON.stringify(line)}\n`))
      const report = () => {
        const pull = images.pulls.find(one => one.image === image)
        if (pull !== undefined) write({ status: 'pulling', ...progressToWire(pull) })
      }
      const finish = (line: object) => {
        if (timer === undefined) return
        clearInterval(timer)
        write(line)
        controller.close()
      }
      timer = setInterval(report, progressEveryMs)
      work.then(
        ({ id, pin }) => finish({ status: 'ready', id, digest: pin }),
        cause => {
          if (!(cause instanceof FndError)) throw cause
          finish({ status: 'failed', message: cause.message, code: cause.code })
        },
      )
    },
    cancel() {
      clearInterval(timer)
      timer = undefined
    },
  })
}
