/** The flags for host names, and the URLs that a deploy prints for them. */
import { type Command, InvalidArgumentError } from 'commander'
import {
  defaultHostSetting,
  type HostFields,
  hostField,
  hostSetting,
  isWildcard,
} from '../../../model/hosts.ts'
import type { WireTrigger } from '../../../wire/objects.ts'
import { endpointOf, httpEndpoint } from '../../objects.ts'
import type { Deployed, HostOptions } from '../types.ts'

export function addHostOptions<C extends Command>(command: C): C {
  return command
    .option('--host <name>', 'also serve at this host name or *.domain; repeatable', collectHosts)
    .option('--share-host', "allow --host to be a path under another app's host name")
    .option('--redirect-www', 'redirect www.<host> to the host, or the reverse for a www host')
}

function collectHosts(text: string, before: HostOptions['host']): readonly string[] {
  // An unset shell variable must not take a site off its name.
  if (text.trim() === '') {
    throw new InvalidArgumentError('Expected a host name. A deploy with --no-host removes them.')
  }
  return [...(before || []), text]
}

export function hostFieldsFrom({ host, shareHost, redirectWww }: HostOptions): HostFields {
  return {
    host: hostField(host === false ? [] : host),
    share_host: shareHost,
    redirect_www: redirectWww,
  }
}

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
