/** Names the databases outside a volume that end with the running service. */

import { localContext } from '../../config/client/contexts.ts'
import { listDiscards } from '../consent/discards.ts'
import { Session } from '../session.ts'
import { serviceState } from './systemctl.ts'

/** Containers outlive an upgrade, but not a stop. Throws `CliError` if the user declines. */
export async function confirmDiscards(session: Session, change: 'upgrade' | 'stop'): Promise<void> {
  if ((await serviceState()).ActiveState !== 'active') return
  // FND_DATA may name the directory that the service gets next.
  const host = { ...session.host, env: { ...session.host.env, FND_DATA: undefined } }
  const { client } = new Session(host, { context: localContext })
  const all = await listDiscards(client, { own_node: 'true', restart: 'true' })
  const ended = all.filter(one => change === 'stop' || !one.is_container)
  await session.discards.confirm(ended.map(({ warning }) => warning))
}
