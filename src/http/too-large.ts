import { FndError } from '../base/errors.ts'

/** The message is Fn's, which its clients expect. */
export function tooLarge(bytes: number | string, bytesMax: number): FndError {
  return new FndError('request-too-large', {
    message: `Content-Length too large for this server, ${bytes} > max ${bytesMax}`,
  })
}
