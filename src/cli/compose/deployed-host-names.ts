/** Compares the host names that the files ask for with those of the last deploy. Pure. */

import { hostNameOf } from '../../model/services/stateful.ts'
import { namedMounts } from '../../model/settings/container-setting-types.ts'
import { service as rows } from '../../model/settings/sections/service.ts'
import { annotationKeyOf, type Setting } from '../../model/settings/setting.ts'
import { mountsVolume } from '../../model/volumes/volume-settings.ts'
import type { WireFn } from '../../wire/objects.ts'
import type { FuncFile } from '../project/format.ts'
import type { Project, ProjectFn } from '../project/load.ts'
import { type Deployment, mountsOf } from './history.ts'
import type { Stack } from './spec/stack.ts'
import type { Fields } from './translate/settings.ts'

/** The annotation with the file's `hostname`, for as long as the service keeps another one. */
const unusedHostNameKey = 'fnd-deploy/unused-hostname'

type History = Pick<Deployment, 'fns' | 'volumes'>

export function withDeployedHostNames(stack: Stack, project: Project, history: History): Project {
  const fns = project.fns.map(fn => {
    const fields: Fields = { ...fn.fields, ...keptHostNameFields(stack, fn, history) }
    const set = Object.entries(fields).filter(([, value]) => value !== undefined)
    return { ...fn, fields: Object.fromEntries(set) as FuncFile }
  })
  return { ...project, fns }
}

function settingOf(fn: WireFn, setting: Setting): unknown {
  return fn.annotations?.[annotationKeyOf(setting)]
}

function defaultHostNameOf(name: string, runsOnce: unknown): string {
  return hostNameOf(name, runsOnce === true ? 'release' : undefined)
}

/**
 * Keeps the deployed host name of a service that has data. Servers such as RabbitMQ store their
 * data under the host name, and look empty under another.
 */
function keptHostNameFields(stack: Stack, fn: ProjectFn, history: History): Fields {
  const { name, fields } = fn
  const { notes } = stack.reading
  const wanted = fields.container_hostname
  const isForced = stack.services.get(name)?.get('x-fnd', 'container_hostname') !== undefined
  if (wanted === undefined || isForced) return {}
  const byDefault = defaultHostNameOf(name, fields.run_once)
  const findsVolume = volumesOf(fn).some(one => history.volumes.has(one))
  const former = formerOf(stack, fn, history)
  if (former === undefined) {
    const fix = `if that has data under ${byDefault}, set x-fnd.container_hostname: ${byDefault}`
    if (findsVolume)
      notes.add(`${name}: gets the host name ${wanted} and an existing volume; ${fix}`)
    return {}
  }
  const given = settingOf(former, rows.hostName)
  const present = String(given ?? defaultHostNameOf(former.name, settingOf(former, rows.runsOnce)))
  const unused = former.annotations?.[unusedHostNameKey]
  const kept = { container_hostname: present === byDefault && !given ? undefined : present }
  if (present === wanted) return kept
  const hasData = findsVolume || hasVolume(former)
  if (unused === undefined && (given !== undefined || !hasData)) {
    notes.add(`${name}: its host name changes from ${present} to ${wanted}`)
    return {}
  }
  if (unused !== wanted) {
    notes.add(
      `${name}: keeps the host name ${present}, because its data may be filed under that name; ` +
        `to take the file's name instead, set x-fnd.container_hostname: ${wanted}`,
    )
  }
  return { ...kept, annotations: { ...fields.annotations, [unusedHostNameKey]: wanted } }
}

/** The stored service of this name, or else the one that has been renamed to it. */
function formerOf({ services }: Stack, fn: ProjectFn, { fns }: History): WireFn | undefined {
  const isRenamed = (one: WireFn): boolean =>
    !services.has(one.name) && mountsOf(one).some(({ name }) => volumesOf(fn).includes(name))
  return fns.find(one => one.name === fn.name) ?? fns.find(isRenamed)
}

function volumesOf({ fields }: ProjectFn): string[] {
  return (namedMounts.read(fields.named_volumes ?? '') ?? []).map(one => one.name)
}

function hasVolume({ annotations = {} }: WireFn): boolean {
  const texts = Object.entries(annotations).map(([key, value]) => [key, JSON.stringify(value)])
  return mountsVolume(Object.fromEntries(texts))
}
