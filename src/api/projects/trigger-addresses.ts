/** Compares and describes the addresses of a project's triggers. Pure. */

import type { Trigger } from '../../model/objects.ts'
import { hostsOf } from '../../model/routing/hosts.ts'
import { methodsOverlap } from '../../model/routing/methods.ts'
import { triggerSettings } from '../../model/settings/settings.ts'
import { patchedTrigger } from '../../store/state/kinds/triggers.ts'
import type { ProjectTrigger } from '../../wire/deploys.ts'
import { triggerPatch } from '../objects/validate.ts'

/** Detects a renamed trigger: the source is the same and the methods overlap. */
export function isSameAddress(old: Trigger, wanted: ProjectTrigger): boolean {
  if (old.source !== wanted.source) return false
  const { annotations } = patchedTrigger(old, triggerPatch(wanted, old))
  return methodsOverlap(old.annotations, annotations)
}

export function addressText({ source, annotations }: Trigger): string {
  const { methods } = triggerSettings(annotations)
  return methods === undefined ? source : `${methods.join()} ${source}`
}

/** Names the domains of triggers that are removed. Default names for development are left out. */
export function lostHostsOf(triggers: readonly Trigger[]): string[] {
  return triggers
    .flatMap(({ annotations }) => hostsOf(annotations))
    .filter(({ name }) => !name.endsWith('.localhost'))
    .map(({ name, path }) => `no longer serves ${name}${path}`)
}
