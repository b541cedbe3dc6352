import { FndError } from '../../base/errors.ts'
import type { FnResponse } from '../../http/client/exchange.ts'
import { StdioErrorResponse } from '../docker/stdio/format-error.ts'
import type { FnSpec } from '../driver.ts'
import { discardResponse } from './abandoned.ts'
import { codeOf } from './call.ts'

/**
 * Maps a response other than 200 to Fn's error, and discards its body. The stdio formats are
 * served by fnd's own bridge, which can report a more precise error than the status does.
 */
export function errorOfResponse({ format }: FnSpec, response: FnResponse): FndError {
  discardResponse(response)
  const bridgeError =
    format !== 'http-stream' && response instanceof StdioErrorResponse ? response.error : undefined
  return bridgeError ?? new FndError(codeOf(response.status) ?? 'internal')
}
