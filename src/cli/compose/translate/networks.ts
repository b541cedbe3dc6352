/** Turns the networks of a stack into the settings `networks` and `outbound`. Pure. */
import { shareNetwork } from '../../../model/network/separation.ts'
import { functionSettings } from '../../../model/settings/function-settings.ts'
import type { Stack } from '../spec/stack.ts'
import type { Value } from '../spec/value.ts'
import { checked, type Fields } from './settings.ts'

/** With `network_mode: bridge`, a service is in Docker's own network, and in none of the file's. */
const bridge = 'docker.bridge'
/** Options of a bridge that close something when they are off. */
const protectiveOptions = ['enable_icc', 'enable_ip_masquerade'].map(
  name => `com.docker.network.bridge.${name}`,
)

/** By service. */
export function networkFieldsOf(stack: Stack): Map<string, Fields> {
  const declared = stack.root.get('networks')?.entries() ?? new Map<string, Value>()
  const idOf = identify(stack.name, declared)
  const idsOf = (service: Value): string[] => [...new Set(keysOf(service).map(idOf))].sort()
  // The services of other profiles count too, because an earlier deploy may have started them.
  const all = Array.from(stack.root.get('services')?.entries().values() ?? [], one =>
    one.content instanceof Map ? idsOf(one) : undefined,
  )
  // Networks that separate nothing need no setting, and so no restart and no firewall.
  const separates = all.some(a => all.some(b => !shareNetwork(a, b)))
  const internal = new Set(
    [...declared].flatMap(([key, network]) => (network.get('internal')?.flag() ? idOf(key) : [])),
  )
  const fieldsOf = (service: Value): Fields => {
    checkNetworks(service, declared)
    const ids = idsOf(service)
    const { networks } = functionSettings.networks
    return {
      networks: separates ? checked(networks, service.get('networks'), ids.join()) : undefined,
      outbound: ids.every(id => internal.has(id)) ? false : undefined,
    }
  }
  return new Map(Array.from(stack.services, ([name, service]) => [name, fieldsOf(service)]))
}

function keysOf(service: Value): string[] {
  const keys = [...(service.get('networks')?.entries().keys() ?? [])]
  if (keys.length > 0) return keys
  return service.textOf('network_mode') === undefined ? ['default'] : [bridge]
}

/** Keys that lead to the same name in Docker are one network, which the first of them names. */
function identify(project: string, declared: ReadonlyMap<string, Value>): (key: string) => string {
  const nameOf = (key: string): string => {
    const external = declared.get(key)?.get('external')
    const isOld = external?.content instanceof Map
    const given = declared.get(key)?.textOf('name') ?? (isOld ? external.textOf('name') : undefined)
    return given ?? (isOld || external?.flag() ? key : `${project}_${key}`)
  }
  const keys = [...new Set([...declared.keys(), 'default'])].sort()
  return key => keys.find(one => nameOf(one) === nameOf(key)) ?? key
}

function checkNetworks(service: Value, declared: ReadonlyMap<string, Value>): void {
  for (const [key, entry] of service.get('networks')?.entries() ?? []) {
    if (key !== 'default' && !declared.has(key))
      entry.refuse(`needs the network ${key}, which the top-level networks does not list`)
  }
  for (const key of keysOf(service)) {
    for (const name of protectiveOptions) {
      const option = declared.get(key)?.get('driver_opts', name)
      if (/^(?:0|f|false)$/i.test(option?.text() ?? ''))
        option?.refuse('is refused: fnd would not enforce it; use separate networks, or internal')
    }
  }
}
