/** Looks up replica group members, so that one that was already down does not fail a deploy. */

import type { Fn } from '../../model/objects.ts'
import { areInOneGroup, replicaGroupOf } from '../../model/services/replica-groups.ts'
import type { DownMembers, ReplicaGroups } from '../../rollout/groups/replica-groups.ts'
import type { AdminDeps, WithAdminRequest } from '../admin.ts'
import type { Plan } from './plan.ts'

export interface MemberDeps {
  readonly groups: Pick<ReplicaGroups, 'findDown'>
}

type Deps = WithAdminRequest<AdminDeps & MemberDeps>

const all = { after: '', limit: Number.MAX_SAFE_INTEGER }

/** Leaves out the members that an earlier step of this deploy has created, which must start. */
export async function findDownMembers(deps: Deps, name: string): Promise<DownMembers> {
  const { state, groups, clock, adminRequest } = deps
  const [app] = state.apps({ name }, all)
  const beganMs = clock.nowMs() - adminRequest.deployAgeMs()
  const down = app ? [...(await groups.findDown(app.id))] : []
  return new Map(down.filter(([id]) => (state.fn(id)?.createdMs ?? 0) < beganMs))
}

/**
 * Returns all members of the plan's replica groups, because the client judges a member by the state
 * of its whole group.
 */
export function otherMembersOf({ state }: Deps, { app, fns }: Plan): Fn[] {
  const members = fns.filter(fn => replicaGroupOf(fn.annotations))
  if (members.length === 0) return []
  return state.fns({ appId: app.id }, all).filter(fn => members.some(one => areInOneGroup(fn, one)))
}
