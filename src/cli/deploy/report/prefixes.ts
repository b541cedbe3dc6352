/** Says which path a function sees under an address with a prefix. */
import { pathOf } from '../../../http/url.ts'
import { keepPrefixSetting } from '../../../model/settings.ts'
import type { WireDeploy } from '../../../wire/deploys.ts'
import { endpointOf, httpEndpoint } from '../../objects.ts'
import { hostUrlsOf } from '../flags/hosts.ts'
import type { Deployed } from '../types.ts'

export function seenPathsOf(
  server: string,
  { fn, trigger }: WireDeploy,
): Pick<Deployed, 'seen_paths'> {
  if (trigger === null) return {}
  const isKept = fn.annotations?.[keepPrefixSetting] === true
  const paths: Record<string, string> = {}
  for (const url of hostUrlsOf(server, trigger).host_urls ?? []) {
    const path = pathOf(url)
    if (path !== '/' && path.endsWith('/')) paths[url] = isKept ? path : '/'
  }
  const url = endpointOf(trigger, httpEndpoint)
  if (isKept && url !== undefined && trigger.source.endsWith('/*') && trigger.source !== '/*') {
    paths[url.replace(/\/?\*?$/, '/')] = trigger.source.slice(0, -1)
  }
  return Object.keys(paths).length === 0 ? {} : { seen_paths: paths }
}

export function prefixNotes({ fn, seen_paths: paths = {} }: Deployed): string[] {
  return Object.entries(paths).map(([url, path]) => {
    const note = `${fn} sees ${url}x as ${path}x`
    return path === '/' ? `${note}; if it expects ${pathOf(url)}x, set --keep-prefix` : note
  })
}
