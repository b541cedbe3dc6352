/**
 * Tells all nodes the names that a deploy will store over several requests, because a server such
 * as nginx exits if a name in its configuration does not resolve at its start.
 */
import * as is from '../base/shape.ts'
import { inBody, nothing } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import { hostAliases } from '../model/settings/container-setting-types.ts'
import type { AppNetworks } from './app-networks.ts'

export type AnnounceNames = (appId: string, names: readonly string[]) => Promise<unknown>

const method = new PeerMethod('app.names', {
  request: inBody(is.object({ appId: is.text, names: is.array(is.text) })),
  response: nothing(),
})

export function openAnnouncements(cluster: ClusterParts, networks: AppNetworks): AnnounceNames {
  const gather = method.share(cluster, ({ appId, names }) => {
    // The names are validated, because they become lines of hosts files.
    const valid = names.flatMap(name => (name.includes(',') ? [] : (hostAliases.read(name) ?? [])))
    return void networks.announceNames(appId, valid)
  })
  return (appId, names) => gather({ appId, names })
}
