import type { StartFailure } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'

export const isStartFailure = is.objectOf<StartFailure>({
  // A later release may know more causes.
  cause: is.text as is.Check<StartFailure['cause']>,
  reason: is.text,
  output: is.text,
  exit_code: is.optional(is.number),
  status: is.optional(is.number),
  runtime: is.optional(is.text),
  exposed: is.optional(is.array(is.count)),
  private_port: is.optional(is.count),
})

/** With these statuses, a server or its proxy says that it is not ready yet. */
export function isNotReadyStatus(status: number): boolean {
  return status >= 502 && status <= 504
}

export function brokenRootText(status: number, before: number): string {
  return `GET / responds with ${status}, and with ${before} before this change`
}

/** Undefined unless the reason of a failed start is a `brokenRootText`. */
export function brokenRootHintFor(reason: string): string | undefined {
  if (!/^GET \/ responds with 5\d\d, and with /.test(reason)) return undefined
  return (
    'if it needs longer to get ready, raise --start-timeout; ' +
    'if / is meant to fail, have another path checked with --health-path'
  )
}
