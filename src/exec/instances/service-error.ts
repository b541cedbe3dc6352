import { FndError } from '../../base/errors.ts'
import { nounOf } from '../../model/fn-noun.ts'
import type { FnSpec } from '../driver.ts'

/** Released CLIs take what follows `check the logs: ` as the reason. */
export const serviceStartMessages = {
  'init-failed': 'The web service failed to start; check the logs',
  'init-timeout': 'The web service did not start in time; check the logs',
}

export const functionStartMessages = {
  'init-failed': 'The function failed to start; check the logs',
  'init-timeout': 'The function did not start in time; check the logs',
}

/** Rewords a failed start, for which Fn's messages blame an FDK that a web service lacks. */
export function asServiceError(error: FndError): FndError {
  return withStartMessage(error, serviceStartMessages)
}

/** Fn's messages remain for the functions that run in containers. */
export function asStartErrorOf({ isService, image }: FnSpec, error: FndError): FndError {
  if (isService) return asServiceError(error)
  return image.startsWith('bundle:') ? withStartMessage(error, functionStartMessages) : error
}

function withStartMessage(error: FndError, messages: typeof serviceStartMessages): FndError {
  const { code, detail, failure, cause } = error
  if (code !== 'init-failed' && code !== 'init-timeout') return error
  return new FndError(code, { message: messages[code], detail, failure, cause })
}

/** For a service that had begun to listen when its node turned out to have no room for it. */
export function nodeMemoryError(reason: string): FndError {
  const failure = { cause: 'node-memory', reason, output: '' } as const
  return new FndError('init-failed', { detail: reason, failure })
}

/** The error for a call to a function that is stopped or finished. Its app may still run. */
export function stoppedError({ isService, staticSite, isFinished }: FnSpec): FndError {
  if (isFinished) return new FndError('fn-stopped', { message: 'The service has finished' })
  const noun = nounOf({ isService, isStatic: Boolean(staticSite) })
  return new FndError('fn-stopped', { message: `The ${noun} was stopped by its operator` })
}
