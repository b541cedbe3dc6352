/** Off-site backups. No response or error repeats the credentials or the key. */
import { FndError, invalidParameter } from '../../base/errors.ts'
import { asFndError } from '../../base/faults.ts'
import { writeJsonLines } from '../../base/streams/json-lines.ts'
import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { holdConnection } from '../../http/server/request.ts'
import {
  everyMsMax,
  everyMsMin,
  type OffsiteSecrets,
  offsiteKeyPattern,
} from '../../model/offsite.ts'
import type { JobRequest } from '../../offsite/methods.ts'
import type { OffsiteService } from '../../offsite/service.ts'
import type { OffsiteEvent, WireOffsite } from '../../wire/operations/offsite.ts'
import { type AdminDeps, deletedResponse } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonLinesHeaders, jsonResponse } from '../objects/json.ts'

interface OffsiteApiDeps extends Pick<AdminDeps, 'guard' | 'state'> {
  readonly readBarrier: Pick<ReadBarrier, 'linearize'>
}

const everyMsDefault = 600_000

export function offsiteApi(
  load: () => Promise<OffsiteService>,
  deps: OffsiteApiDeps,
): RouteHandlers {
  const { guard, state, readBarrier } = deps
  const respondWithJob = async (request: Request, kind: JobRequest['kind']): Promise<Response> => {
    await readBarrier.linearize()
    if (!state.hasOffsite()) throw new FndError('offsite-not-enabled')
    holdConnection(request)
    const service = await load()
    const { work } = guard.adminRequestOf(request)
    const events = writeJsonLines<OffsiteEvent>(async writer => {
      try {
        const result = await service.follow(kind, progress => {
          if (!writer.isBacklogged) writer.write({ progress })
        })
        await work?.done(remarkOf(kind, result))
        writer.write({ result })
      } catch (cause) {
        await work?.failed(cause)
        writer.write({ failure: asFndError(cause, { operation: 'off-site backup' }).message })
      }
    })
    return new Response(events, { headers: jsonLinesHeaders })
  }
  return {
    'GET /fnd/v1/offsite': async () => jsonResponse(await (await load()).describe()),
    'PUT /fnd/v1/offsite': async ({ request, body }) => {
      const { url, endpoint = '', region, key, every_s: everyS } = body
      if (!offsiteKeyPattern.test(key)) throw invalidParameter('key', 'must be 64 hex digits')
      const secrets: OffsiteSecrets = {
        key,
        accessKeyId: checkCredential('access_key_id', body.access_key_id),
        secretAccessKey: checkCredential('secret_access_key', body.secret_access_key),
        sessionToken: body.session_token && checkCredential('session_token', body.session_token),
      }
      await readBarrier.linearize()
      const everyMs =
        everyS === undefined ? (state.offsite()?.settings.everyMs ?? everyMsDefault) : everyS * 1000
      if (everyMs < everyMsMin || everyMs > everyMsMax) {
        throw invalidParameter('every_s', 'must be from 5 seconds to 7 days')
      }
      holdConnection(request)
      const service = await load()
      const address = { url, endpoint, region }
      const { command, keepsVersions, isLocked } = await service.claim({
        address,
        secrets,
        everyMs,
        takesOver: body.take_over === true,
      })
      const outcome = await guard.adminRequestOf(request).propose(command)
      if (!outcome.ok) throw new FndError(outcome.code)
      const traits = { keeps_versions: keepsVersions, is_locked: isLocked }
      return jsonResponse({ ...(await service.describe()), ...traits })
    },
    'DELETE /fnd/v1/offsite': async ({ request }) =>
      deletedResponse(await guard.adminRequestOf(request).propose({ type: 'offsite.disable' })),
    'POST /fnd/v1/offsite/run': ({ request }) => respondWithJob(request, 'run'),
    'POST /fnd/v1/offsite/verify': ({ request }) => respondWithJob(request, 'verify'),
    'POST /fnd/v1/offsite/release': ({ request }) => respondWithJob(request, 'release'),
  }
}

function remarkOf(kind: JobRequest['kind'], { gaps, damaged }: WireOffsite): string | undefined {
  if (kind === 'run' && gaps.length > 0) return 'incomplete'
  return kind === 'verify' && damaged.length > 0 ? 'found damage' : undefined
}

function checkCredential(field: string, value: string): string {
  if (/^[ -~]{1,8192}$/.test(value)) return value
  throw invalidParameter(field, 'must be one line of ASCII text')
}
