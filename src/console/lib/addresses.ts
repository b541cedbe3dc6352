/** The URLs at which triggers are reached. Pure. */
import type { WireTrigger } from '../../wire/objects.ts'

type Trigger = Pick<WireTrigger, 'fn_id' | 'annotations'>

function endpointOf({ annotations = {} }: Trigger): string {
  return String(annotations['fnproject.io/trigger/httpEndpoint'])
}

function hostUrlsOf(trigger: Trigger): string[] {
  const { annotations = {} } = trigger
  const { protocol, port } = URL.parse(endpointOf(trigger)) ?? {}
  const hosts = [annotations['fnd.io/host'] ?? annotations['fnd.io/default-host'] ?? []].flat()
  return hosts.map(host =>
    String(host).replace(/^([^/]*)(.*?)(\/\*)?$/, `${protocol}//$1${port && `:${port}`}$2`),
  )
}

export function urlsOf(trigger: Trigger): string[] {
  return [...hostUrlsOf(trigger), endpointOf(trigger)]
}

/** The app's own domains come first, then its other host names, its services and its functions. */
export function appUrlsOf(triggers: readonly Trigger[], serviceIds: readonly string[]): string[] {
  const rankOf = (trigger: Trigger) => {
    if (trigger.annotations?.['fnd.io/host'] !== undefined) return 0
    if (hostUrlsOf(trigger).length > 0) return 1
    return serviceIds.includes(trigger.fn_id) ? 2 : 3
  }
  const urls = triggers
    .toSorted((a, b) => rankOf(a) - rankOf(b))
    .flatMap(trigger => (rankOf(trigger) < 2 ? hostUrlsOf(trigger) : endpointOf(trigger)))
  return [...new Set(urls)]
}
