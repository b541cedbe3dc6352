/** Which services start the same container again, as Compose does. Pure. */

import { opensAnyPort } from '../network/private-ports.ts'
import type { Fn } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { annotationKeyOf } from '../settings/setting.ts'

const setting = annotationKeyOf(functionSettings.service.keepsContainer)

/** The setting needs `any-port`, with which a service runs a fixed number of instances. */
export function keepsContainer(fn: Pick<Fn, 'annotations'>): boolean {
  return fn.annotations[setting] === 'true' && opensAnyPort(fn)
}
