import { accessTable, isOpen } from '../../src/api/access/table.ts'
import { otherRoutes } from '../../src/wire/other-routes.ts'
import type { RouteDefinition } from '../../src/wire/route.ts'
import { adminRoutes, type RouteKey } from '../../src/wire/routes.ts'
import { type Cells, code, codes, type Regions, sentences, table } from './markdown.ts'

type Route = Pick<RouteDefinition, 'summary'> & Partial<RouteDefinition>

/** Only the builds that test upgrades serve it. */
const testRoute: RouteKey = 'POST /fnd/v1/cluster/note'

const sectionsByTag: Readonly<Record<string, string>> = {
  Bundles: 'code',
  Images: 'code',
  Logs: 'logs',
  Monitoring: 'logs',
  Calls: 'queue',
  Cluster: 'cluster',
  Node: 'cluster',
  Access: 'access',
  'API v1': 'compat',
  fnlb: 'compat',
}

export function renderRoutes(): Regions {
  const routes = Object.entries<Route>({ ...otherRoutes, ...adminRoutes })
  const served = routes.filter(([key]) => key !== testRoute)
  const sections = Map.groupBy(served, sectionOf)
  return Object.fromEntries([...sections].map(([name, rows]) => [name, table(rows.map(cellsOf))]))
}

function sectionOf([key, { tag = '' }]: [string, Route]): string {
  const need = accessTable[key]?.need
  if (need === 'caller') return 'calling'
  if (need === 'anyone') return 'public'
  if (key.includes(' /v2/')) return 'v2'
  if (/\/(volumes|redis)\b/.test(key)) return 'data'
  return sectionsByTag[tag] ?? 'functions'
}

function cellsOf([key, route]: [string, Route]): Cells {
  const { summary, description, note, query, rawQuery = [], body } = route
  const list = (label: string, names: string[]) =>
    names.length === 0 ? undefined : `${label}: ${codes(names)}.`
  // The schemas of Fn's objects also have the fields that a request must not set.
  const fields = key.includes(' /fnd/') ? Object.keys(body?.properties ?? {}) : []
  const parameters = [...Object.keys(query?.properties ?? {}), ...rawQuery]
  return {
    route: code(
      key
        .replace(/^ALL/, 'ANY')
        .replace('*', ':path')
        .replace(/:(\w+)/g, '{$1}'),
    ),
    role: roleOf(key),
    purpose: sentences(summary, description, note, list('Query', parameters), list('Body', fields)),
  }
}

function roleOf(key: string): string | undefined {
  const rule = accessTable[key]
  if (rule === undefined) throw new Error(`${key} has no row in the access table`)
  if (isOpen(rule)) return undefined
  const role = rule.need === 'token' ? 'any' : code(rule.need)
  return rule.acceptsSignature ? `${role}, or the signed URL` : role
}
