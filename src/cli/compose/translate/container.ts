/**
 * The keys that shape a service's container. An unusable value gets a warning instead of a refusal,
 * because fnd 0.7.0 deployed such files. Pure.
 */

import { isUlimitName } from '../../../model/services/ulimits.ts'
import { pidsLimitMax, service as rows } from '../../../model/settings/sections/service.ts'
import type { Stack } from '../spec/stack.ts'
import type { Value } from '../spec/value.ts'
import type { Fields } from './settings.ts'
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
  if (!value?.text()) return undefined
  const error = rows.hostName.type.check(value.text())
  return error === undefined ? value.text() : value.warn(`is ignored: it ${error}`)
}

/** `false` is not stored, because a new setting would restart the service. */
function isOn(value: Value | undefined): true | undefined {
  const text = String(value?.content ?? '')
  if (/^(?:true|yes|y|on)$/i.test(text)) return true
  if (/^(?:|false|no|n|off)$/i.test(text)) return undefined
  return value?.warn('is ignored: it must be true or false')
}

function pidsLimitIn(value: Value | undefined): number | undefined {
  const count = Number(value?.content ?? 0)
  if (!Number.isInteger(count)) return value?.warn('is ignored: it must be a whole number')
  return count < 0 ? pidsLimitMax : Math.min(count, pidsLimitMax) || undefined
}

function ulimitsIn(all: Value | undefined): string | undefined {
  if (!(all?.content instanceof Map)) return all?.warn('is ignored: it must be a map of limits')
  return [...all.content]
    .flatMap(([name, value]) => ulimitIn(name, value) ?? [])
    .sort()
    .join()
}

function ulimitIn(name: string, value: Value): string | undefined {
  if (!isUlimitName(name)) return value.warn('is ignored: a service cannot set this limit')
  const parts = value.content instanceof Map ? [value.get('soft'), value.get('hard')] : [value]
  const text = `${name}=${parts.map(one => one?.content).join(':')}`
  if (rows.ulimits.type.check(text) === undefined) return text
  return value.warn('is ignored: it must be a number, or have a soft limit up to its hard limit')
}
