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
