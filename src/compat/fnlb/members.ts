/** Presents the cluster's members as fnlb's node list. Deleting a node there drains the member. */

import type { AdminDeps } from '../../api/admin.ts'
import { FndError } from '../../base/errors.ts'
import type { ClusterControl } from '../../cluster/members/control.ts'
import type { BalancedNodes } from './api.ts'

export function hostOf({ apiUrl }: { readonly apiUrl: string }): string {
  return apiUrl.replace(/^\w+:\/\//, '')
}

export function membersAsNodes(
  cluster: ClusterControl,
  guard: AdminDeps['guard'],
): Omit<BalancedNodes, 'samples'> {
  const members = async () => {
    const { nodes } = await cluster.nodes()
    // Members that share FND_PUBLIC_URL are distinguished by their peer addresses.
    const isShared = (url: string) => nodes.filter(node => node.apiUrl === url).length > 1
    return nodes.map(one => ({
      ...one,
      host: isShared(one.apiUrl) ? one.peerAddress : hostOf(one),
    }))
  }
  const find = async (host: string) => (await members()).find(member => member.host === host)
  const auditOf = (request: Request, id: number) =>
    guard.adminRequestOf(request).audit({ object: `node ${id}` })
  return {
    async list() {
      const active = (await members()).filter(({ state }) => state === 'active')
      const isUp = (health: string) => health === 'up' || health === 'slow'
      return Object.fromEntries(
        active.map(({ host, health }) => [host, isUp(health) ? 'online' : 'offline']),
      )
    },
    async add(host, request) {
      const member = await find(host)
      if (member === undefined) {
        const message = `${host} is not a member: start it with --join, or balance it with fnd lb`
        throw new FndError('invalid-field', { message })
      }
      if (member.state !== 'active') await cluster.undrain(member.id, auditOf(request, member.id))
    },
    async remove(host, request) {
      const member = await find(host)
      if (member?.state === 'active') await cluster.drain(member.id, auditOf(request, member.id))
    },
  }
}
