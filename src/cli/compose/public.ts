/** The list of what is public, with which the deploy of a Compose file ends. */
import { privateSetting } from '../../model/settings.ts'
import { processNotes } from '../apps/processes.ts'
import type { FndClient } from '../client.ts'
import { hostNotes, hostUrlsOf, prefixNotes } from '../deploy/report/addresses.ts'
import type { Deployed } from '../deploy/types.ts'
import { endpointOf, httpEndpoint, listFns, listTriggers, requireApp } from '../objects.ts'
import type { Project, ProjectFn } from '../project/load.ts'

export interface PublicService {
  readonly service: string
  readonly urls: readonly string[]
  readonly needs_token: boolean
}

/** Asks the server, since a port may not speak HTTP, and a service may have left the files. */
export async function fetchPublic(
  client: FndClient,
  app: string,
  deployed: readonly Deployed[],
): Promise<PublicService[]> {
  const { id } = await requireApp(client, app)
  const triggers = await listTriggers(client, id)
  return (await listFns(client, id)).flatMap(fn => {
    // It may have a trigger, but refuses every call.
    if (deployed.some(one => one.fn_id === fn.id && one.has_web === false)) return []
    const urls = triggers
      .filter(one => one.fn_id === fn.id)
      .flatMap(one => [
        ...(hostUrlsOf(client.callsUrl, one).host_urls ?? []),
        endpointOf(one, httpEndpoint) ?? one.source,
      ])
    const needs_token = fn.annotations?.[privateSetting] === true
    return urls.length === 0 ? [] : { service: fn.name, urls, needs_token }
  })
}

export function describePublic(
  { fns }: Project,
  deployed: readonly Deployed[],
  open: readonly PublicService[],
): string[] {
  const closed = fns.filter(({ name }) => !open.some(one => one.service === name))
  const rows = open.map(({ service, urls, needs_token }): Row => {
    const isOrphan = !fns.some(one => one.name === service)
    const remarks = [needs_token && '(needs a token)', isOrphan && '(not in the file)']
    return [service, [...urls, ...remarks].filter(Boolean).join('  ')]
  })
  return [
    ...deployed.flatMap(one => [...processNotes(one), ...hostNotes(one), ...prefixNotes(one)]),
    ...listOf(closed, 'public', rows),
  ]
}

export function describePlannedPublic({ fns }: Project): string[] {
  const rows = fns
    .filter(isPublished)
    .map(
      ({ name, fields: { port, host = [] } }): Row => [name, [`port ${port}`, ...host].join('  ')],
    )
  const closed = fns.filter(one => !isPublished(one))
  return listOf(closed, 'public, if the port speaks HTTP', rows)
}

function isPublished({ fields }: ProjectFn): boolean {
  return fields.port !== undefined && fields.triggers?.length !== 0
}

type Row = readonly [name: string, text: string]

function listOf(closed: readonly ProjectFn[], heading: string, rows: readonly Row[]): string[] {
  const width = Math.max(...rows.map(([name]) => name.length))
  return [
    ...(closed.length > 0 ? [`private: ${closed.map(one => one.name).join(', ')}`] : []),
    rows.length > 0 ? `${heading}:` : 'public: nothing',
    ...rows.map(([name, text]) => `  ${name.padEnd(width)}  ${text}`),
  ]
}
