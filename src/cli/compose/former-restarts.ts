/**
 * Up to 0.7.0, fnd restarted a service after any exit, and a worker that limits its own lifetime
 * may rely on that. A service deployed then keeps that policy until its file states one. Pure.
 */

import { roleOf } from '../../model/services/order.ts'
import { isTrouble } from '../../model/services/state.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { annotationKeyOf } from '../../model/settings/setting.ts'
import type { WireFn } from '../../wire/objects.ts'
import type { WireService } from '../../wire/services.ts'
import type { Project, ProjectFn } from '../project/load.ts'
import type { Stack } from './spec/stack.ts'
import { restartPolicyOf } from './translate/life.ts'

/** Marks a `restart: always` that was inherited, and that the file has never stated. */
const inheritedKey = 'fnd-deploy/inherited-restart'
const restartKey = annotationKeyOf(functionSettings.service.restart)

const notes = {
  inherited:
    'as before, fnd restarts this after exit code 0 too; to let it finish, set restart: on-failure',
  finishes:
    'from now on, exit code 0 finishes this, unless it has listened on a port; ' +
    'to keep it running, set restart: always',
  stopsFirst: 'from now on, the old version stops before the new one starts',
  mayStopFirst:
    'from now on, the old version stops before the new one starts, unless it listens on a port',
}
type Change = keyof typeof notes

export function hasFormerPolicy(fn: WireFn): boolean {
  return fn.annotations?.[restartKey] === undefined && roleOf(fn) !== 'run-once'
}

/** Also adds a note to the stack for each behaviour that this deploy changes. */
export function withFormerRestarts(
  { services, reading }: Stack,
  project: Project,
  stored: readonly WireFn[],
  states: readonly Pick<WireService, 'fn_id' | 'type' | 'state'>[],
): Project {
  const names = new Map<Change, string[]>()
  const fns = project.fns.map((fn): ProjectFn => {
    const [old, service] = [stored.find(one => one.name === fn.name), services.get(fn.name)]
    if (old === undefined || service === undefined || fn.fields.run_once) return fn
    const isFormer = hasFormerPolicy(old)
    const hasInherited = old.annotations?.[inheritedKey] !== undefined
    const own = states.filter(one => one.fn_id === old.id && one.type === 'web')
    const isUp = !own.some(one => isTrouble(one) || one.state === 'stopped')
    const isStated = restartPolicyOf(service)?.text() || service.get('x-fnd', 'restart')
    const inherits = !isStated && (hasInherited || (isFormer && isUp))
    for (const change of isFormer ? changesOf(fn, inherits) : [])
      names.set(change, [...(names.get(change) ?? []), fn.name])
    if (!inherits && !hasInherited) return fn
    const annotations = { ...fn.fields.annotations, [inheritedKey]: inherits || '' }
    return { ...fn, fields: { ...fn.fields, annotations, ...(inherits && { restart: 'always' }) } }
  })
  for (const [change, own] of names) reading.notes.add(`${own.join(', ')}: ${notes[change]}`)
  return { ...project, fns }
}

function changesOf({ fields }: ProjectFn, inherits: boolean): Change[] {
  const changes: Change[] = []
  const hasPort = Boolean(fields.port || fields.tcp)
  if (!hasPort && fields.restart === 'on-failure') changes.push(inherits ? 'inherited' : 'finishes')
  // A service with a volume has always stopped first.
  if (fields.named_volumes) return changes
  if (fields.update_order === 'stop-first') changes.push('stopsFirst')
  else if (!hasPort) changes.push('mayStopFirst')
  return changes
}
