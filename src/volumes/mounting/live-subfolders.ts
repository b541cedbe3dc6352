/** Gives a running service the subfolders that a deploy has added, so that it need not restart. */

import * as is from '../../base/shape.ts'
import { operationalError } from '../../cluster/files/kind.ts'
import { inHead, nothing } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { NodeVolumes } from '../node-volumes.ts'
import { findActiveMounts } from '../sync/mounts.ts'
import { addSubfolders } from './subfolders.ts'

const addMethod = new PeerMethod('volume.add-subfolders', {
  request: inHead(is.object({ name: is.text, user: is.text })),
  response: nothing(),
  timeoutMs: 600_000,
})

export class LiveSubfolders {
  readonly #service: NodeVolumes

  constructor(service: NodeVolumes) {
    this.#service = service
    const calls = addMethod.serve(({ name, user }) => this.#addHere(name, user))
    service.deps.cluster.handlers.register({ calls })
  }

  /**
   * `name` is the volume, and `user` a service that mounts it. Skips a volume whose home is away,
   * because its services must start again. Rejects with `FndError`.
   */
  async add(name: string, user: string): Promise<void> {
    const { view, deps } = this.#service
    const home = view.get(name)?.home
    if (home === deps.cluster.nodeId) await this.#addHere(name, user)
    else if (home !== undefined && view.isConnected(home))
      await addMethod.call(deps.cluster.peers, home, { name, user })
  }

  async #addHere(name: string, user: string): Promise<void> {
    const { deps, dirs, users, reconciler } = this.#service
    await deps.cluster.readBarrier.linearize()
    const home = reconciler.homes.get(name)
    if (!home?.mayWrite) return
    const { first, gate } = home
    const route = users.members.of(name).find(({ fn }) => fn.name === user)
    if (route === undefined) return
    await gate.withoutStarts(async () => {
      // A service that does not run gets its subfolders when it starts.
      if (!home.mayWrite || !gate.isUsedBy(user)) return
      const spec = deps.exec.specs.of(route)
      const mounts = await findActiveMounts(deps, spec)
      await addSubfolders(deps, { spec, dir: dirs.dirOf(first), gate }, mounts).catch(cause =>
        Promise.reject(operationalError(cause, 'volume-failed')),
      )
    })
  }
}
