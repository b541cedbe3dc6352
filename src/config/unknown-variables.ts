/** Finds variables that look like settings of fnd, and are none. */
import { editDistance } from '../base/near.ts'
import type { Env } from './reader.ts'
import { variableSections, variables } from './variables.ts'

/** Kubernetes and Docker set these for a service that is named fnd. */
const serviceLink = /^FND_(?:\w+_)?(?:SERVICE_(?:HOST|PORT)|PORT_\d+_(?:TCP|UDP))/

/** Returns a warning for each. */
export function unknownVariables(env: Env): string[] {
  const known = new Set(
    Object.entries(variables).flatMap(([name, { aliases = [] }]) => [name, ...aliases]),
  )
  const own = [...known].filter(name => name.startsWith('FND_'))
  const isKnown = (name: string) => known.has(name) || known.has(name.replace(/_FILE$/, ''))
  return Object.entries(env).flatMap(([name, value]) => {
    if (!value || !/^(?:fnd|fn|fdn)[_-]/i.test(name) || isKnown(name)) return []
    if (serviceLink.test(name) || /^(?:tcp|udp):\/\//.test(value)) return []
    const meant = name
      .toUpperCase()
      .replaceAll('-', '_')
      .replace(/^[A-Z]+/, 'FND')
    // Fn's tools and other programs have variables with the other prefixes.
    if (!/^fnd/i.test(name) && !isKnown(meant)) return []
    if (name.startsWith('FN_') && `FND_${name.slice(3)}` in variableSections.client) return []
    const nearest = isKnown(meant) ? meant : nearestOf(meant, own)
    return [`${name} is not a setting of fnd, and has no effect; the nearest one is ${nearest}`]
  })
}

/** Words are compared in order and sorted, since `FND_LISTEN_ADMIN` is a likely mistake too. */
function nearestOf(name: string, known: readonly string[]): string {
  const sorted = (text: string) => text.split('_').sort().join('_')
  const distances = known.map(one =>
    Math.min(editDistance(name, one), editDistance(sorted(name), sorted(one))),
  )
  return known[distances.indexOf(Math.min(...distances))] ?? ''
}
