/** The keys that shape a service's container. Pure. */

import { isUlimitName, ulimitLabels } from '../../../model/services/ulimits.ts'
import { pidsLimitMax, service as rows } from '../../../model/settings/sections/service.ts'
import type { Stack } from '../spec/stack.ts'
import type { Value } from '../spec/value.ts'
import { checked, type Fields } from './settings.ts'
import { assignedText } from './variables.ts'

export function containerFields(stack: Stack, service: Value): Fields {
  const unset = [...(service.get('environment')?.entries() ?? [])]
    .filter(([name, value]) => assignedText(stack, name, value) === undefined)
    .map(([name]) => name)
  return {
    container_hostname: hostNameIn(service.get('hostname')),
    init: service.get('init')?.flag() ?? false,
    pids_limit: pidsLimitIn(
      service.get('deploy', 'resources', 'limits', 'pids') ?? service.get('pids_limit'),
    ),
    ulimits: ulimitsIn(service.get('ulimits')),
    tty: isOn(service.get('tty')),
    stdin_open: isOn(service.get('stdin_open')),
    unset_variables: unset.length > 0 ? unset.sort() : undefined,
  }
}

function hostNameIn(value: Value | undefined): string | undefined {
  const text = value?.text() || undefined
  if (text?.includes('{{')) return value?.warn('is ignored: only Swarm fills in its template')
  return checked(rows.hostName, value, text)
}

/** `false` is not stored, because a new setting would restart the service. */
function isOn(value: Value | undefined): true | undefined {
  return value?.text() && value.flag() ? true : undefined
}

function pidsLimitIn(value: Value | undefined): number | undefined {
  const count = Number(value?.text() ?? 0)
  if (!Number.isInteger(count)) return value?.refuse('must be a whole number, or -1 for no limit')
  return count < 0 ? pidsLimitMax : Math.min(count, pidsLimitMax) || undefined
}

function ulimitsIn(all: Value | undefined): string | undefined {
  if (all === undefined) return undefined
  return [...all.entries()]
    .flatMap(([name, value]) => ulimitIn(name, value) ?? [])
    .sort()
    .join()
}

function ulimitIn(name: string, value: Value): string | undefined {
  if (['nice', 'rtprio'].includes(name))
    return value.warn('is ignored: a service cannot set this limit')
  if (!isUlimitName(name))
    return value.refuse(`is not a limit; use one of ${Object.keys(ulimitLabels).join(', ')}`)
  const parts = value.content instanceof Map ? [value.get('soft'), value.get('hard')] : [value]
  const text = `${name}=${parts.map(one => one?.content).join(':')}`
  if (rows.ulimits.type.check(text) === undefined) return text
  return value.refuse('must be a number, or have a soft limit up to its hard limit')
}
