/** The keys that each become one setting of a service. Pure. */
import { isMountTarget } from '../../../model/settings/container-setting-types.ts'
import { functionSettings } from '../../../model/settings/function-settings.ts'
import { volumeMbMax } from '../../../model/settings/sections/volume.ts'
import type { Setting } from '../../../model/settings/setting.ts'
import type { FuncFile } from '../../project/format.ts'
import { mebibytesOf, secondsOf, wordsOf } from '../spec/scalars.ts'
import type { Value } from '../spec/value.ts'

export type Fields = { readonly [K in keyof FuncFile]?: FuncFile[K] | undefined }

const { limits, instance, service: rows } = functionSettings
const startTimeoutS = 300
const waitMaxS = 600

/** Compose has none of these limits, so they are as wide as fnd allows. */
export const defaultFields: Fields = {
  mode: 'service',
  // Otherwise a Procfile in the context of a build would add its processes.
  commands: {},
  any_port: true,
  port_variable: false,
  keep_image_volumes: true,
  timeout: 300,
  start_timeout: startTimeoutS,
  disk: 2 ** 20,
  volume_size: volumeMbMax,
}

/** The server would refuse an invalid value too, but only one at a time, and without its line. */
export function checked<T>(setting: Setting, from: Value | undefined, stored: T): T | undefined {
  if (stored === undefined || stored === '') return undefined
  const error = setting.type.check(stored)
  return error === undefined ? stored : from?.refuse(error)
}

export function checkTarget(item: Value, target: string): boolean {
  if (isMountTarget(target)) return true
  item.refuse(`cannot be mounted at ${target}; choose a path outside /proc, /sys and /dev`)
  return false
}

/** Settings are not encrypted, and every token of the app can read them. */
export function warnOfVariables(value: Value, fix: string): void {
  const names = value.variables.join(', ')
  if (names !== '') value.warn(`has the value of ${names}, which is not kept secret there; ${fix}`)
}

function commandOf(value: Value | undefined, split = wordsOf): string[] | undefined {
  if (value === undefined) return undefined
  warnOfVariables(value, 'pass a password in environment, and let a shell read it as $$NAME')
  return checked(rows.args, value, split(value))
}

const signals: Readonly<Record<string, string>> = {
  1: 'HUP',
  2: 'INT',
  3: 'QUIT',
  9: 'KILL',
  15: 'TERM',
}

export function processFields(service: Value): Fields {
  const text = (key: string, setting: Setting, stored = service.textOf(key)) =>
    checked(setting, service.get(key), stored)
  const signal = service.textOf('stop_signal')?.toUpperCase().replace(/^SIG/, '')
  const grace = service.get('stop_grace_period')
  const graceS = secondsOf(grace)
  if ((graceS ?? 0) > waitMaxS) grace?.warn(`is shortened to fnd's maximum of ${waitMaxS} s`)
  const args = commandOf(service.get('command'))
  return {
    // Docker treats an empty command as unset, and runs the image's command.
    args: args?.length ? args : undefined,
    entrypoint_args: commandOf(service.get('entrypoint')),
    // Without its variables, `$UID:$GID` leaves only `:`, which Docker runs as root.
    user: text('user', rows.user, service.textOf('user')?.replace(/^:/, '0:').replace(/:$/, '')),
    working_dir: text('working_dir', rows.workingDir),
    stop_signal: text('stop_signal', rows.stopSignal, signal && `SIG${signals[signal] ?? signal}`),
    stop_timeout: graceS === undefined ? undefined : Math.min(graceS || 1, waitMaxS),
  }
}

export function replicasOf(service: Value): Value | undefined {
  return service.get('deploy', 'replicas') ?? service.get('scale')
}

export function resourceFields(service: Value): Fields {
  const own = service.get('deploy', 'resources', 'limits')
  const memory = own?.get('memory') ?? service.get('mem_limit')
  const cpus = own?.get('cpus') ?? service.get('cpus')
  const cores = Number(cpus?.text() ?? 0)
  if (Number.isNaN(cores)) cpus?.refuse('must be a number of cores, such as 0.5')
  const replicas = replicasOf(service)
  const limitMb = checked(limits.memoryMb, memory, mebibytesOf(memory))
  const shm = service.get('shm_size')
  const shmMb = checked(limits.memoryMb, shm, mebibytesOf(shm)) ?? 0
  return {
    // Even where it is no limit, `memory` is the size of /dev/shm.
    memory: limitMb ?? (shmMb > limits.memoryMb.serviceDefault ? shmMb : undefined),
    limit_memory: limitMb !== undefined,
    cpus: checked(instance.milliCpus, cpus, Math.round(cores * 1000) || undefined),
    instances: checked(rows.instanceCount, replicas, replicas?.count()),
  }
}

export function healthFields(service: Value): Fields {
  const check = service.get('healthcheck')
  if (check === undefined) return {}
  const command = check.get('disable')?.flag() ? [] : commandOf(check.get('test'), testOf)
  // An empty health command also turns off the image's own check.
  if (command?.length === 0) return { health_command: [] }
  const seconds = (key: string, setting: Setting) =>
    checked(setting, check.get(key), secondsOf(check.get(key)) || undefined)
  const intervalS = seconds('interval', rows.healthIntervalS)
  const retries = Math.min(check.get('retries')?.count() ?? 0, 1000) || undefined
  const patienceS = (secondsOf(check.get('start_period')) ?? 0) + (intervalS ?? 30) * (retries ?? 3)
  return {
    health_command: command,
    health_interval: intervalS,
    health_timeout: seconds('timeout', rows.healthTimeoutS),
    health_retries: retries,
    start_timeout: Math.min(Math.max(patienceS, startTimeoutS), waitMaxS),
  }
}

function testOf(test: Value): string[] {
  if (typeof test.content === 'string') return ['/bin/sh', '-c', test.content]
  const [kind = 'NONE', ...words] = wordsOf(test)
  if (kind === 'CMD') return words
  if (kind === 'CMD-SHELL') return ['/bin/sh', '-c', ...words]
  if (kind !== 'NONE') test.refuse('must begin with CMD, CMD-SHELL or NONE')
  return []
}

/** The verdict on `extra_hosts` depends on each of its entries. */
export function checkExtraHosts(service: Value): void {
  for (const item of service.get('extra_hosts')?.entries().values() ?? []) {
    if (item.content === 'host-gateway') item.warn('is ignored: the host has no name in an app')
    else item.refuse('is refused: fnd writes /etc/hosts; use the address itself, or a name in DNS')
  }
}
