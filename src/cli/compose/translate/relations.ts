/** What services say about each other: their names, their order, and which are jobs. Pure. */

import { serviceNameOf } from '../../../model/services/names.ts'
import { functionSettings } from '../../../model/settings/function-settings.ts'
import type { Stack } from '../spec/stack.ts'
import type { Value } from '../spec/value.ts'
import { restartPolicyOf } from './life.ts'
import { checked } from './settings.ts'

const completed = 'service_completed_successfully'
const conditions = ['service_started', 'service_healthy', completed]

/**
 * Returns the dependencies of each service. `idle` are the services with no replicas, for which
 * nobody waits.
 */
export function dependenciesOf(stack: Stack, idle: readonly string[]): Map<string, string[]> {
  const all = new Map<string, string[]>()
  for (const [name, service] of stack.services) {
    const links = service.itemsOf('links').map(one => [linkOf(one).name, one.with(null)] as const)
    const wanted = new Map([...links, ...(service.get('depends_on')?.entries() ?? [])])
    for (const [other, entry] of wanted) {
      if (!conditions.includes(entry.textOf('condition') ?? completed))
        entry.refuse(`needs one of the conditions ${conditions.join(', ')}`)
      if (stack.services.has(other)) continue
      wanted.delete(other)
      if (idle.includes(other) || entry.get('required')?.flag() === false) continue
      const isKnown = stack.root.get('services', other) !== undefined
      entry.refuse(
        isKnown
          ? `needs ${other}, whose profile is not active; pass --profile, or set required: false`
          : `needs ${other}, which is not a service`,
      )
    }
    all.set(name, [...wanted.keys()].sort())
  }
  refuseCycles(stack, all)
  return all
}

function refuseCycles({ services }: Stack, all: ReadonlyMap<string, readonly string[]>): void {
  const seen = new Set<string>()
  const visit = (name: string, path: readonly string[]): void => {
    if (path.includes(name)) {
      const cycle = [...path.slice(path.indexOf(name)), name].join(' -> ')
      services.get(name)?.refuse(`waits for itself (${cycle}); remove one entry of depends_on`)
    }
    if (seen.has(name)) return
    seen.add(name)
    for (const other of all.get(name) ?? []) visit(other, [...path, name])
  }
  for (const name of all.keys()) visit(name, [])
}

function linkOf(item: Value): { name: string; alias: string } {
  const [name = '', alias = name] = item.text().split(':')
  return { name, alias }
}

/** By service. */
export function aliasesOf({ services }: Stack): Map<string, string[]> {
  const setting = functionSettings.service.aliases
  const owners = new Map([...services.keys()].map(name => [name.toLowerCase(), name]))
  const claim = (owner: string, from: Value, text = from.text()): void => {
    const alias = checked(setting, from, text.toLowerCase())
    if (alias === undefined) return
    const other = owners.get(alias) ?? owner
    if (other === owner) owners.set(alias, owner)
    else from.refuse(`gives ${owner} the name ${alias}, which ${other} has too; keep one of them`)
  }
  for (const [name, service] of services) {
    const networks = [...(service.get('networks')?.entries().values() ?? [])]
    for (const item of networks.flatMap(one => one.itemsOf('aliases'))) claim(name, item)
    for (const item of service.itemsOf('links')) claim(linkOf(item).name, item, linkOf(item).alias)
  }
  // `container_name` and `hostname` are rarely meant as addresses, so a name that is taken or
  // unusable is skipped without a refusal.
  for (const key of ['container_name', 'hostname']) {
    for (const [name, service] of services) {
      const alias = service.textOf(key)?.toLowerCase()
      if (alias !== undefined && !owners.has(alias)) owners.set(alias, name)
    }
  }
  const further = [...owners.keys()]
    .filter(alias => alias !== serviceNameOf(owners.get(alias) ?? ''))
    .filter(alias => setting.type.check(alias) === undefined)
  return Map.groupBy(further.sort(), alias => owners.get(alias) ?? '')
}

function isAwaitedToEnd(services: Stack['services'], name: string): boolean {
  return services.values().some(one => one.textOf('depends_on', name, 'condition') === completed)
}

/** Whether a job is only presumed to be one: its file does not say that it is meant to end. */
export function isPresumed({ services }: Stack, name: string): boolean {
  return !services.get(name)?.get('x-fnd', 'run_once') && !isAwaitedToEnd(services, name)
}

/** Whether the service is a job, which a Compose file says only indirectly. */
export function isMeantToEnd({ services, reading }: Stack, name: string, service: Value): boolean {
  const given = restartPolicyOf(service)
  const policy = given?.text() ?? ''
  if (!/^(?:|no|none|false|any|always|unless-stopped|on-failure(?::\d+)?)$/.test(policy))
    given?.refuse('must be "no", always, unless-stopped or on-failure')
  if (isAwaitedToEnd(services, name)) return true
  const listens =
    ['ports', 'expose'].some(key => service.itemsOf(key).length > 0) ||
    service.get('x-fnd', 'publish') !== undefined
  const hasCommand = (service.get('command') ?? service.get('entrypoint')) !== undefined
  if (listens || service.get('healthcheck', 'test') !== undefined || !hasCommand) return false
  if (!['no', 'none', 'false'].includes(policy)) return false
  const fix = 'if it is meant to stay on, set x-fnd.run_once: false'
  reading.notes.add(`${name}: runs once, because it has restart: "no" and no port; ${fix}`)
  return true
}
