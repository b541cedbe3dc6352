/** Validates apps and routes in the order, and with the messages, of Fn and IronFunctions. Pure. */

import { newApp, type Stamp } from '../../api/objects/validate.ts'
import { FndError } from '../../base/errors.ts'
import type { AppInput } from '../../model/inputs.ts'
import type { App, Fn } from '../../model/objects.ts'
import { patternError } from '../../model/routing/patterns.ts'
import { appFieldsOf, type RouteInput, sourceOf } from '../../model/routing/v1-route.ts'
import { type Dialect, formats } from '../../model/settings/settings.ts'
import { texts } from './dialect.ts'
import { typeOf } from './json.ts'

export function refuseIf(condition: boolean, message: string): void {
  if (condition) throw new FndError('invalid-field', { message })
}

export function newV1App(input: AppInput, dialect: Dialect, stamp: Stamp): App {
  const { name = '' } = input
  refuseIf(name === '', 'Missing app name')
  refuseIf(Buffer.byteLength(name) > 30, 'App name must be 30 characters or less')
  refuseIf(!/^[\w-]+$/.test(name), 'Invalid app name')
  return newApp(appFieldsOf(input, dialect), stamp)
}

export function checkNewPath(path: string, dialect: Dialect): void {
  refuseIf(path === '', 'Missing route Path')
  refuseIf(/%(?![\da-f]{2})|\p{Cc}|\/\.\.?(\/|$)/iu.test(path), 'Path malformed')
  const dynamic = dialect === 'fn' ? /[:*]/ : /(?<!\/):/
  refuseIf(dynamic.test(path), 'Dynamic URL is not allowed')
  refuseIf(!path.startsWith('/'), texts[dialect].pathInvalid)
  const error = patternError(sourceOf(path))
  refuseIf(error !== undefined, `${texts[dialect].pathInvalid}: the path ${error}`)
}

export function checkSamePath({ path }: RouteInput, inUrl: string, dialect: Dialect): void {
  if (!path || path === inUrl) return
  refuseIf(dialect === 'iron', 'Could not update route - path is immutable')
  throw new FndError('route-path-immutable')
}

const ironFormats = ['default', 'http', 'http-stream']

/** `old` is the function of the route that `input` updates. */
export function checkRoute(input: RouteInput, dialect: Dialect, old?: Fn): void {
  const { format, timeout = 0, idle_timeout: idleTimeout = 0 } = input
  const type = input.type || (old ? typeOf(old) : 'sync')
  const known: readonly string[] = dialect === 'iron' ? ironFormats : formats
  refuseIf(type !== 'sync' && type !== 'async', 'Invalid route Type')
  refuseIf(!!format && !known.includes(format), 'Invalid route Format')
  refuseIf((input.max_concurrency ?? 0) < 0, 'Negative MaxConcurrency')
  if (dialect === 'iron') {
    refuseIf(timeout < 0, 'Negative timeout')
    refuseIf(idleTimeout < 0, 'Negative idle timeout')
  } else {
    const seconds = timeout || (old?.timeoutS ?? 0)
    // API v2 allows longer timeouts, and clients send back what they read.
    const isUnchanged = seconds === old?.timeoutS && type === typeOf(old)
    refuseIf(
      !isUnchanged && (seconds < 0 || seconds > (type === 'sync' ? 120 : 3600)),
      'timeout value is out of range. Sync should be between 0 and 120, async should be between 0 and 3600',
    )
  }
  refuseIf(
    idleTimeout < 0 || idleTimeout > 3600,
    'idle_timeout value is out of range. It should be between 0 and 3600',
  )
}
