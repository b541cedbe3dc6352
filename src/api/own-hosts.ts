/** The host names of fnd itself. Clients send the admin token there, so no function may use one. */
import type { Config } from '../config/config.ts'
import type { Node } from '../model/objects.ts'

export type OwnAddresses = Pick<Config, 'publicUrl' | 'host'>

/** Names of loopback in common hosts files. Others in `.localhost` are free for development. */
const loopbackNames = [
  'localhost',
  'localhost.localdomain',
  'localhost4.localdomain4',
  'localhost6.localdomain6',
]

/** Maps each host name to a description of its use, for messages. */
export function ownHosts(config: OwnAddresses, nodes: readonly Node[]): Map<string, string> {
  const uses: (readonly [url: string, use: string])[] = [
    ...nodes.flatMap(({ id, name, apiUrl, peerAddress }) => [
      [`http://${peerAddress}`, `the advertised address of node ${id} (${name})`] as const,
      [apiUrl, `the API address of node ${id} (${name})`] as const,
    ]),
    [`http://${config.host}`, 'the address of --listen'],
    [config.publicUrl, 'the host of FND_PUBLIC_URL, by default the first name of --acme'],
    ...loopbackNames.map(name => [`http://${name}`, 'a name of every machine'] as const),
  ]
  return new Map(uses.map(([url, use]) => [URL.parse(url)?.hostname.replace(/\.$/, '') ?? '', use]))
}
