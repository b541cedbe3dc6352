/** Finds a volume by the name of its function, which may no longer exist. */
import { CliError } from '../../../base/cli-error.ts'
import type { WireVolume } from '../../../wire/volumes.ts'
import type { FndClient } from '../../client.ts'

export interface FoundVolume {
  readonly volume: WireVolume
  /** The parameters of its routes. */
  readonly names: { readonly app: string; readonly fn: string }
}

export async function listVolumes(client: FndClient): Promise<readonly WireVolume[]> {
  const response = await client.open('GET /fnd/v1/volumes')
  if (response.ok) return (await response.json()).items
  if (response.status !== 404) throw await client.failure(response)
  throw new CliError('failed', `the fnd at ${client.url} has no volumes`, { hint: 'upgrade it' })
}

export async function requireVolume(client: FndClient, name: string): Promise<FoundVolume> {
  const all = await listVolumes(client)
  const [volume, other] = all.filter(one => `/${one.function}`.endsWith(`/${name}`))
  if (volume === undefined) {
    throw new CliError('not-found', `${name} has no volume`, {
      hint: 'list them with fnd volumes, or add one with: fnd fns update <app>/<service> --volume <path>',
    })
  }
  if (other !== undefined)
    throw new CliError('usage', `several apps have ${name}; write <app>/${name}`)
  const [app = '', fn = ''] = volume.function.split('/')
  return { volume, names: { app, fn } }
}
