/** Fits a test request to the triggers of its function. Pure. */
import type { WireTrigger } from '../../wire/objects.ts'

type Trigger = Pick<WireTrigger, 'source' | 'annotations'>

const usualMethods = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE', 'HEAD', 'OPTIONS']

/** Undefined if it accepts all. */
export function methodsOf(trigger: Trigger | undefined): string[] | undefined {
  const methods = trigger?.annotations?.['fnd.io/methods']
  return Array.isArray(methods) ? methods.map(String) : undefined
}

/** The methods that some trigger accepts, beginning with one of the first trigger. */
export function offeredMethods(triggers: readonly Trigger[]): string[] {
  const all = triggers.flatMap(trigger => {
    const own = methodsOf(trigger) ?? usualMethods
    return own.includes('GET') ? ['GET', ...own, 'HEAD'] : own
  })
  return all.length === 0 ? usualMethods : [...new Set(all)]
}

function matches({ source }: Trigger, segments: readonly string[]): boolean {
  const own = source.split('/')
  const isPrefix = own.at(-1) === '*'
  if (isPrefix) own.pop()
  const fits = isPrefix ? segments.length >= own.length : segments.length === own.length
  return fits && own.every((one, at) => one.startsWith(':') || one === segments[at])
}

/** Why the request would not reach the function as one of its visitors' does. */
export function misfitOf(
  triggers: readonly Trigger[],
  method: string,
  path: string,
): string | undefined {
  const segments = path.replace(/\?.*/s, '').split('/')
  const matching = triggers.filter(trigger => matches(trigger, segments))
  const parameter = matching
    .flatMap(({ source }) => source.split('/'))
    .find(one => /^:\w+$/.test(one) && segments.includes(one))
  if (parameter !== undefined) return `Replace ${parameter} in the path with a value.`
  if (matching.length === 0 || matching.some(one => !methodsOf(one))) return undefined
  const accepted = offeredMethods(matching)
  return accepted.includes(method) ? undefined : `This path takes only ${accepted.join(', ')}.`
}
