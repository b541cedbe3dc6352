/**
 * A missing file may be what gave a service its domain, or what kept it private. A deploy without
 * that file therefore leaves the addresses of all services as they are. Pure.
 */
import { proxyProtocolSetting, publishSetting } from '../../../model/network/published-ports.ts'
import { portSetting } from '../../../model/services/visitors.ts'
import { jwtKeySetting, privateSetting } from '../../../model/settings/settings.ts'
import type { WireFn, WireTrigger } from '../../../wire/objects.ts'
import { httpEndpoint } from '../../objects.ts'
import type { AppFile, FuncFile } from '../../project/format.ts'
import type { Project } from '../../project/load.ts'
import { escapeVariables } from '../../project/variables.ts'
import { privateFields } from '../translate/ports.ts'
import type { Fields } from '../translate/settings.ts'

export function withDeployedAddresses(
  project: Project,
  stored: readonly WireFn[],
  triggers: readonly WireTrigger[],
): Project {
  const fns = project.fns.map(fn => {
    const own = stored.find(({ name }) => name === fn.name)
    const fields: Fields = {
      ...fn.fields,
      ...privateFields,
      publish: undefined,
      ...(own && keptFields(own, triggers, fn.fields)),
    }
    const set = Object.entries(fields).filter(([, value]) => value !== undefined)
    return { ...fn, fields: Object.fromEntries(set) as FuncFile }
  })
  // Without these fields, the app admits the same other apps as before.
  const { isolated: _isolated, allow_from: _allowed, ...fields }: AppFile = project.fields
  return { ...project, fields, fns }
}

function keptFields(stored: WireFn, triggers: readonly WireTrigger[], given: FuncFile): Fields {
  const { annotations = {} } = stored
  const jwtKey = annotations[jwtKeySetting]
  return {
    port: annotations[portSetting] as number | undefined,
    publish: annotations[publishSetting] as string | undefined,
    proxy_protocol: annotations[proxyProtocolSetting] as string | undefined,
    ...(annotations[privateSetting] === true && { private: true }),
    ...(typeof jwtKey === 'string' && { jwt_key: escapeVariables(jwtKey) }),
    // A service may look like a job only because its `ports` are in the missing file.
    ...(given.run_once && portSetting in annotations && { run_once: undefined }),
    triggers: triggers
      .filter(({ fn_id }) => fn_id === stored.id)
      .map(({ name, source, annotations: all = {} }) => {
        const { [httpEndpoint]: _, ...own } = all
        return { name, source, annotations: own }
      }),
  }
}
