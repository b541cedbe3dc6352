/** Decides the command, variables and user of a service's container. Pure. */

import { posix } from 'node:path'
import {
  type ImageProgram,
  noEntryPoint,
  replacesEntryPoint,
} from '../../../model/images/entry-point.ts'
import type { ServiceSettings } from '../../../model/settings/settings.ts'
import type { StartSpec } from '../../driver.ts'
import { backgroundWaits } from '../../service/background.ts'
import type { ServicePlan } from '../container/container-spec.ts'
import type { ImageInfo } from '../images/images.ts'

export interface UserIds {
  readonly uid: number
  readonly gid: number
}

const unusualPort = 28_571
const portDefault = 8080
/** An image that also exposes other ports most likely serves its pages on one of these. */
const usualPorts = [80, 8080, 3000, 8000, 5000]

/** The value of `$PORT`. */
export function portOf(
  spec: Pick<StartSpec, 'service' | 'env' | 'hasTrigger'>,
  image: Pick<ImageInfo, 'env' | 'ports'>,
): number {
  const ofImage = image.env.find(one => one.startsWith('PORT='))?.slice('PORT='.length)
  const tcpPorts = spec.service?.tcpPorts
  // The admin page of a database must not become public only because its image exposes it.
  const exposed =
    tcpPorts && !spec.hasTrigger
      ? [unusualPort]
      : image.ports.filter(port => !tcpPorts?.includes(port))
  const usual = usualPorts.find(port => exposed.includes(port))
  const choices = [spec.service?.port, spec.env.PORT, ofImage, usual, exposed[0]].map(Number)
  return choices.find(port => Number.isInteger(port) && port > 0 && port < 65_536) ?? portDefault
}

/** An empty line stands for the image's `CMD`. `entrypoint` is the setting of that name. */
export function commandOf(
  line: string,
  image: ImageProgram,
  stopSignal = 'SIGTERM',
  entrypoint?: string,
  split: typeof wordsOf = wordsOf,
): ServicePlan['command'] {
  const trimmed = line.trim()
  const words = trimmed === '' ? [...image.cmd] : split(trimmed, stopSignal)
  // Without any command, only the image's entry point is left to run.
  if (entrypoint === noEntryPoint) return words.length > 0 ? { Entrypoint: words } : {}
  if (entrypoint !== undefined) return { Entrypoint: entrypoint.trim().split(/ +/), Cmd: words }
  if (trimmed === '') return {}
  return replacesEntryPoint(trimmed, image) ? { Entrypoint: words } : { Cmd: words }
}

/** Like `commandOf`, for settings whose words replace the image's as they do in Docker. */
export function exactCommandOf(
  line: string,
  image: ImageProgram,
  stopSignal: string,
  { args, entrypointArgs, entrypoint }: ServiceSettings = {},
): ServicePlan['command'] | undefined {
  const trimmed = line.trim()
  if (entrypointArgs === undefined && (args === undefined || trimmed !== '')) return undefined
  const named = entrypoint === noEntryPoint ? [] : entrypoint?.trim().split(/ +/)
  const program = entrypointArgs?.join() === '' ? [] : (entrypointArgs ?? named ?? image.entrypoint)
  const own = args ?? (program.length > 0 ? [] : image.cmd)
  // The daemon would fill in an empty `Cmd` or `Entrypoint` from the image.
  return { Entrypoint: [...program, ...(trimmed === '' ? own : wordsOf(trimmed, stopSignal))] }
}

/** Bypasses the entry point, like `docker exec`. A single word with a space runs in a shell. */
export function oneOffCommandOf(
  words: readonly string[] | undefined,
  line: string,
): ServicePlan['command'] {
  if (words === undefined) return { Entrypoint: wordsOf(line.trim(), 'SIGTERM') }
  const isLine = words.length === 1 && /\s/.test(words[0] ?? '')
  return { Entrypoint: isLine ? ['/bin/sh', '-c', line] : [...words] }
}

/**
 * Runs a line below a shell that waits for its background processes. A line that needs no shell
 * gets none if one of `variables` has a name such as `a.b`, because some shells drop those.
 */
export function scheduledCommandOf(
  line: string,
  hasShell: boolean,
  variables: readonly string[],
): ServicePlan['command'] {
  const words = literalWordsOf(line.trim())
  const fitsShell = hasShell && variables.every(one => /^[a-z_]\w*(?:=|$)/i.test(one))
  if (words !== undefined && !fitsShell) return { Entrypoint: words }
  const command = words ?? ['/bin/sh', '-c', line]
  return { Entrypoint: ['/bin/sh', '-c', backgroundWaits.container, 'sh', ...command] }
}

/** Avoids the shell where it can: an image may have none, and entry points look at `$1`. */
function wordsOf(line: string, stopSignal: string): string[] {
  return literalWordsOf(line) ?? releasedWordsOf(line, stopSignal)
}

/** Undefined if a shell would do more to the line than to split it and remove its quotes. */
export function literalWordsOf(line: string): string[] | undefined {
  if (/^(?:\w+=|exec )/.test(line)) return undefined
  // The `*` in `listen_addresses=*` is not meant to match files.
  const word = /(?:=\*|[\w./:=@%+,-]|'[^']*'|"[^"$`\\]*")+/g
  if (!/^ *$/.test(line.replace(word, ''))) return undefined
  return line.match(word)?.map(one => one.replace(/'([^']*)'|"([^"]*)"/g, '$1$2'))
}

/** Splits a line as fnd 0.6.0 did. Its containers are recognized for adoption by the result. */
export function releasedWordsOf(line: string, stopSignal: string): string[] {
  const hasAssignment = /^\w+=/.test(line)
  const hasExec = line.startsWith('exec ')
  if (/^[\w ./:=@%+,-]+$/.test(line) && !hasAssignment && !hasExec) return line.split(/ +/)
  if (hasExec) return ['/bin/sh', '-c', line]
  if (/[;&|\n]|^\(/.test(line)) return ['/bin/sh', '-c', withSignalPassedOn(line, stopSignal)]
  // `exec` replaces the shell, which would not pass the stop signal on.
  return ['/bin/sh', '-c', `exec ${hasAssignment ? 'env ' : ''}${line}`]
}

/**
 * Docker signals only the shell, whose exit would kill its programs. So the outer shell passes the
 * signal to its process group, and both shells wait. A trap is delayed by a foreground command.
 */
function withSignalPassedOn(line: string, stopSignal: string): string {
  const name = /^(?:SIG)?([A-Z\d]+)$/.exec(stopSignal.toUpperCase())?.[1] ?? 'TERM'
  const passOn = `trap 'trap "" ${name}; kill -${name} 0; wait' ${name}`
  return `${passOn}; (trap 'wait; exit' ${name}; ${line}\n) & wait $!`
}

/**
 * Process 1 ignores signals that it does not handle, so a container gets an init. An image's own
 * init is the exception, because that must be process 1.
 */
export function needsInit(
  command: ServicePlan['command'],
  { entrypoint, cmd }: ImageProgram,
): boolean {
  const [program = ''] = [command.Entrypoint ?? entrypoint, command.Cmd ?? cmd].flat()
  return !/^(?:init|tini(?:-static)?|dumb-init|s6-svscan)$/.test(posix.basename(program))
}

/** Resolves `USER` in the image's /etc/passwd and /etc/group. Undefined if they lack the name. */
export function userIdsOf(user: string, passwd: string, groups: string): UserIds | undefined {
  const isId = (text: string) => /^\d{1,9}$/.test(text)
  const rowOf = (table: string, key: string) =>
    table
      .split('\n')
      .map(line => line.split(':'))
      .find(row => row[isId(key) ? 2 : 0] === key)
  const idOf = (table: string, key: string) => (isId(key) ? key : (rowOf(table, key)?.[2] ?? ''))
  const [given, group] = user.split(':')
  const name = given || '0'
  const uid = idOf(passwd, name)
  const gid = group ? idOf(groups, group) : (rowOf(passwd, name)?.[3] ?? '0')
  return isId(uid) && isId(gid) ? { uid: Number(uid), gid: Number(gid) } : undefined
}
