/** What earlier deploys have left on the server, so that no mount changes its meaning silently. */

import type { VolumeLayout } from '../../model/named-volumes/layout.ts'
import { namedMounts } from '../../model/settings/container-setting-types.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { annotationKeyOf } from '../../model/settings/setting.ts'
import { deployedSecretsKey } from '../../model/settings/settings.ts'
import { layoutSetting } from '../../model/volumes/volume-settings.ts'
import type { WireFn } from '../../wire/objects.ts'
import type { FndClient } from '../client.ts'
import { findApp, listFns } from '../objects.ts'
import type { Project } from '../project/load.ts'
import type { MountHistory } from './mounts/sources.ts'
import { uploadsKey } from './project.ts'
import type { Stack } from './spec/stack.ts'

export interface Deployment extends MountHistory {
  readonly fns: readonly WireFn[]
}

const fileModesKey = annotationKeyOf(functionSettings.service.fileModes)
const namedMountsKey = annotationKeyOf(functionSettings.volume.namedMounts)

export const mountsOf = (fn: WireFn) =>
  namedMounts.read(String(fn.annotations?.[namedMountsKey] ?? '')) ?? []

export async function fetchDeployment(client: FndClient, name: string): Promise<Deployment> {
  const app = name === '' ? undefined : await findApp(client, name)
  const fns = app === undefined ? [] : await listFns(client, app.id)
  const { items } = await client.request('GET /fnd/v1/volumes')
  const storedIn = new Map<string, string>()
  const layouts = new Map<string, VolumeLayout>()
  for (const volume of items.filter(one => one.function.startsWith(`${name}/`)))
    for (const { path } of volume.paths) storedIn.set(path, volume.function.slice(name.length + 1))
  for (const fn of fns) {
    const layout = fn.annotations?.[layoutSetting] as VolumeLayout | undefined
    if (layout === undefined) continue
    layouts.set(fn.name, layout)
    for (const mount of layout.mounts) storedIn.set(mount.name, layout.volume)
  }
  return {
    fns,
    storedIn,
    layouts,
    fileModes: new Map(fns.map(fn => [fn.name, Object(fn.annotations?.[fileModesKey])])),
    volumes: new Set([...fns.flatMap(mountsOf).map(one => one.name), ...storedIn.keys()]),
    uploads: new Set(fns.flatMap(fn => String(fn.annotations?.[uploadsKey] ?? '').split(','))),
  }
}

/** A checkout without `.env` would replace passwords with their defaults, and so lose them. */
export function refuseLostSecrets(stack: Stack, project: Project, { fns }: Deployment): void {
  for (const { name, secrets = {} } of project.fns) {
    const stored = fns.find(one => one.name === name)?.annotations?.[deployedSecretsKey]
    const environment = stack.services.get(name)?.get('environment')?.entries()
    for (const key of String(stored ?? '').split(',')) {
      const value = Object.hasOwn(secrets, key) ? undefined : environment?.get(key)
      if (value?.content !== null && !value?.origin.isTemplate) continue
      value.refuse(
        `would lose the secret ${key}, because its variable was set in the last deploy and is ` +
          'not now; set it in .env, to its default value if you mean that',
      )
    }
  }
}
