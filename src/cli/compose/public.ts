/** The list of what is public, with which the deploy of a Compose file ends. */
import { describePublished, publishSetting } from '../../model/network/published-ports.ts'
import { privateSetting } from '../../model/settings/settings.ts'
import { processNotes } from '../apps/processes.ts'
import type { FndClient } from '../client.ts'
import { hostNotes, hostUrlsOf, listAddresses, prefixNotes } from '../deploy/report/addresses.ts'
import type { Deployed } from '../deploy/types.ts'
import { endpointOf, httpEndpoint, listFns, listTriggers, requireApp } from '../objects.ts'
import type { Project, ProjectFn } from '../project/load.ts'
import type { Stack } from './spec/stack.ts'
import { publishAdvice } from './translate/ports.ts'

export interface PublicService {
  readonly service: string
  readonly urls: readonly string[]
  readonly needs_token: boolean
  /** The service's published ports, such as `2222/tcp -> 22`. */
  readonly ports?: readonly string[]
}

/** The services that an app has on the server. */
export interface Exposure {
  readonly open: readonly PublicService[]
  readonly closed: readonly string[]
  /** The services that serve no visitors, for example because their port does not speak HTTP. */
  readonly withoutHttp: readonly string[]
}

/** Asks the server, since a port may not speak HTTP, and a service may have left the files. */
export async function fetchExposure(client: FndClient, app: string): Promise<Exposure> {
  const { id } = await requireApp(client, app)
  const triggers = await listTriggers(client, id)
  const open: PublicService[] = []
  const closed: string[] = []
  const withoutHttp: string[] = []
  for (const fn of await listFns(client, id)) {
    const urls = triggers
      .filter(one => one.fn_id === fn.id)
      .flatMap(one => [
        ...(hostUrlsOf(client.callsUrl, one).host_urls ?? []),
        endpointOf(one, httpEndpoint) ?? one.source,
      ])
    const needs_token = fn.annotations?.[privateSetting] === true
    const ports = describePublished(fn.annotations)
    const servesHttp = urls.length > 0 && !(await refusesCalls(client, fn.id))
    if (!servesHttp) withoutHttp.push(fn.name)
    const web = { service: fn.name, urls: servesHttp ? urls : [], needs_token }
    if (ports.length > 0) open.push({ ...web, ports })
    else if (servesHttp) open.push(web)
    else closed.push(fn.name)
  }
  return { open, closed, withoutHttp }
}

/** False while no instance runs, because the next one may serve. */
async function refusesCalls(client: FndClient, id: string): Promise<boolean> {
  const report = await client.request('GET /fnd/v1/fns/:fn_id', { fn_id: id })
  return 'serves_http' in report && report.serves_http === false
}

export function describePublic(
  { fns }: Project,
  deployed: readonly Deployed[],
  { open, closed }: Exposure,
  isDev = false,
): string[] {
  const rows = open.map(({ service, urls, needs_token, ports = [] }): Row => {
    const isOrphan = !fns.some(one => one.name === service)
    const token = needs_token && urls.length > 0 && '(needs a token)'
    const texts = [...listAddresses(urls, isDev), token, ...ports, isOrphan && '(not in the file)']
    return [service, texts.filter(Boolean).join('  ')]
  })
  return [
    ...deployed.flatMap(one => [...processNotes(one), ...hostNotes(one), ...prefixNotes(one)]),
    ...listOf(
      fns.filter(({ name }) => closed.includes(name)),
      'public',
      rows,
    ),
  ]
}

/** Says how to open the ports that stay closed. Without `exposure`, no service has started. */
export function adviseOnClosedPorts(stack: Stack, { fns }: Project, exposure?: Exposure): string[] {
  return fns.flatMap(({ name, fields }) => {
    const service = stack.services.get(name)
    if (service === undefined || fields.run_once) return []
    const servesHttp = exposure?.withoutHttp.includes(name) !== true || fields.port === undefined
    return publishAdvice(name, service, fields, servesHttp)?.split('\n') ?? []
  })
}

export function describePlannedPublic({ fns }: Project): string[] {
  const rows = fns
    .filter(isPublished)
    .map(
      ({ name, fields: { port, host = [] } }): Row => [name, [`port ${port}`, ...host].join('  ')],
    )
  const ports = fns.flatMap(({ name, fields: { publish } }): Row[] =>
    publish ? [[name, describePublished({ [publishSetting]: publish }).join('  ')]] : [],
  )
  const closed = fns.filter(one => !isPublished(one) && !one.fields.publish)
  const web = listOf(closed, 'public, if the port speaks HTTP', rows)
  if (ports.length === 0) return web
  return [...web.filter(line => line !== 'public: nothing'), ...listOf([], 'published', ports)]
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
