/** Finds a volume by its own name, or by that of a function that mounts it. */

import { CliError } from '../../../base/cli-error.ts'
import { pathsText, usersOf } from '../../../volumes/messages/sharing-texts.ts'
import type { WireVolume } from '../../../wire/volumes.ts'
import type { FndClient } from '../../client.ts'
import { explainGroup } from '../../objects.ts'
import type { Session } from '../../session.ts'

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

export async function requireVolume(
  { client, terminal }: Session,
  name: string,
): Promise<FoundVolume> {
  const all = await listVolumes(client)
  const known = new Set(all.flatMap(one => [one.function, ...usersOf(one)]))
  const [path = '', other] = [...known].filter(one => `/${one}`.endsWith(`/${name}`))
  const mounted = all.find(one => usersOf(one).includes(path))
  const volume = all.find(one => one.function === path) ?? mounted
  if (volume === undefined) {
    const ofApp = all.map(one => one.function).filter(one => one.startsWith(`${name}/`))
    if (ofApp.length > 0) {
      throw new CliError('not-found', `${name} is an app, and this command takes one volume`, {
        hint: `name ${ofApp.join(' or ')}`,
      })
    }
    const missing = new CliError('not-found', `${name} has no volume`, {
      hint: 'list them with fnd volumes, or add one under volumes in its project or Compose file, or with: fnd fns update <app>/<service> --volume <path>',
    })
    return explainGroup(client, name)(missing)
  }
  if (other !== undefined)
    throw new CliError('usage', `several apps have ${name}; write <app>/${name}`)
  if (mounted !== undefined && mounted !== volume)
    terminal.note(
      `warning: this is the volume that ${path} has left; it now uses ${mounted.function}`,
    )
  return { volume, names: routeNamesOf(path) }
}

export function routeNamesOf(path: string): FoundVolume['names'] {
  const [app = '', fn = ''] = path.split('/')
  return { app, fn }
}

/** For a command that affects all services of the volume, and therefore names the others. */
export async function requireShared(session: Session, name: string): Promise<FoundVolume> {
  const { volume, names } = await requireVolume(session, name)
  const others = usersOf(volume).filter(one => one !== `${names.app}/${names.fn}`)
  if (others.length > 0)
    session.terminal.note(
      `note: this also affects ${others.join(' and ')}, because the volume has ${pathsText(volume)}`,
    )
  return { volume, names }
}
