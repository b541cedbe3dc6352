/** The names that must resolve from the first request of a deploy on. Pure. */

import { anyPortSetting } from '../../../model/network/private-ports.ts'
import { serviceNameOf } from '../../../model/services/names.ts'
import { primaryCheckOf, replicaGroupOf } from '../../../model/services/replica-groups.ts'
import { functionSettings } from '../../../model/settings/function-settings.ts'
import { annotationKeyOf } from '../../../model/settings/setting.ts'
import type { UploadedFn } from '../types.ts'

const aliasesSetting = annotationKeyOf(functionSettings.service.aliases)

/** Undefined unless the project uses `any-port` or aliases. */
export function serviceNamesOf(fns: readonly UploadedFn[]): string[] | undefined {
  if (!fns.some(({ annotations }) => annotations[anyPortSetting] || annotations[aliasesSetting]))
    return undefined
  return fns
    .filter(({ imageMode, content }) => (imageMode ?? content?.manifest.kind) === 'service')
    .flatMap(({ name, annotations }) => [
      serviceNameOf(name) ?? '',
      (primaryCheckOf(annotations) && replicaGroupOf(annotations)) ?? '',
      ...String(annotations[aliasesSetting] ?? '').split(','),
    ])
    .filter(name => name !== '')
}
