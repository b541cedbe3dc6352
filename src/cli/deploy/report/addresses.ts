/** The host names, paths and private ports in the output of a deploy. */

import { pathOf } from '../../../http/url.ts'
import { referenceTo } from '../../../model/network/private-ports.ts'
import { defaultHostSetting, hostSetting, isWildcard } from '../../../model/routing/hosts.ts'
import { keepPrefixSetting } from '../../../model/settings/settings.ts'
import type { WireDeploy } from '../../../wire/deploys.ts'
import type { WireTrigger } from '../../../wire/objects.ts'
import { endpointOf, httpEndpoint } from '../../objects.ts'
import type { Deployed } from '../types.ts'

/** The URLs have the scheme and port of `server`, which assumes that there is no proxy. */
export function hostUrlsOf(
  server: string,
  trigger: WireTrigger | null,
): Pick<Deployed, 'host_url' | 'host_urls'> {
  const given = trigger?.annotations?.[hostSetting]
  const hosts = [given ?? trigger?.annotations?.[defaultHostSetting] ?? []].flat().map(String)
  if (trigger === null || hosts.length === 0) return {}
  // A name under FND_DOMAIN is reached in the same way as FND_PUBLIC_URL.
  const isPublic = given === undefined && !hosts[0]?.endsWith('.localhost')
  const { protocol, port } = new URL((isPublic && endpointOf(trigger, httpEndpoint)) || server)
  const urls = hosts.map(host => {
    const [name = '', ...path] = host.split('/')
    const prefix = path.join('/').replace(/\*$/, '')
    return `${protocol}//${name}${port === '' ? '' : `:${port}`}/${prefix}`
  })
  const first = urls[hosts.findIndex(host => !isWildcard(host))]
  return { ...(first !== undefined && { host_url: first }), host_urls: urls }
}

/** Under `fnd dev`, a host name of the production site comes last, because it leads elsewhere. */
export function listAddresses(urls: readonly string[], isDev = false): readonly string[] {
  if (!isDev) return urls
  const isForeign = (url: string): boolean =>
    /^https?:\/\/(?!(?:[^/]*\.)?localhost[:/]|127\.[\d.]+[:/]|\[::1\])/.test(url)
  const foreign = urls.filter(isForeign).map(url => `${url} (needs a line in /etc/hosts)`)
  return [...urls.filter(url => !isForeign(url)), ...foreign]
}

/** Says why a URL that the deploy prints may not work yet. */
export function hostNotes({ url, host_urls: urls = [] }: Deployed): string[] {
  const isRemote = url !== null && !/^\w+:\/\/(localhost|127\.[\d.]+|\[::1\])[:/]/.test(url)
  return urls.flatMap(one => {
    if (one.startsWith('https://*')) {
      return `${one} needs a certificate file, because fnd orders no wildcard certificates`
    }
    return isRemote && /^\w+:\/\/[^/]+\.localhost[:/]/.test(one)
      ? `${one} works only on the server; for other machines, set FND_DOMAIN there or pass --host`
      : []
  })
}

/** Says which path a function sees under an address with a prefix. */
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

export function publishedNotes({ fn, published }: Deployed): string[] {
  return published ? [`published on every node for ${fn}: ${published.join(', ')}`] : []
}

export function tcpNotes({ fn, tcp = [] }: Deployed): string[] {
  if (tcp.length === 0) return []
  return [
    ...tcp.map(
      ({ port, address }) =>
        `port ${port} of ${fn} is at ${address}, which config and secrets can name as ${referenceTo({ fnName: fn, port })}`,
    ),
    'such an address is not public, but the users of the nodes can connect: require a password',
  ]
}
