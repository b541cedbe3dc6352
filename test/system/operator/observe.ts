/** Finds the app's processes in /proc, with their values and files. Neither they nor fnd notice. */
import { readdirSync, readFileSync } from 'node:fs'
import { commandOf, processIds } from '../../processes.ts'
import type { Values } from './model/state.ts'

export interface Seen {
  readonly pid: number
  readonly service: string
  /** The position of its node, or -1 if it belongs to none that is in the cluster. */
  readonly node: number
  readonly values: Values
  /** The version of the mounted folder when the process started, and now. */
  readonly filesAtStart: number
  readonly files: number
  /** The names in its volume or its mounted folder. */
  readonly names: readonly string[]
}

/** `dataDirs` are those of the nodes. A process mounts files from that of its own. */
export function observe(gateUrl: string, dataDirs: readonly string[]): Seen[] {
  const servers = processIds().filter(pid => ['httpd', 'sleep'].includes(commandOf(pid)[1] ?? ''))
  return servers.flatMap(pid => {
    try {
      const variables = variablesOf(pid)
      // The server forks for each request.
      if (variables.SERVING !== gateUrl || servers.includes(parentOf(pid))) return []
      return [describe(pid, variables, dataDirs)]
    } catch (cause) {
      const hasExited = commandOf(pid).length === 0
      if (hasExited) return []
      throw cause
    }
  })
}

type Variables = Readonly<Record<string, string | undefined>>

function variablesOf(pid: number): Variables {
  const entries = readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0')
  return Object.fromEntries(entries.map(entry => entry.split('=')))
}

function parentOf(pid: number): number {
  return Number(/^PPid:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])
}

function describe(pid: number, variables: Variables, dataDirs: readonly string[]): Seen {
  const number = (name: string) => Number(variables[name] ?? 0)
  const root = `/proc/${pid}/root`
  const mounts = readFileSync(`/proc/${pid}/mountinfo`, 'utf8')
  const hasFolder = mounts.includes(' /site ')
  const dir = variables.DATA ?? (hasFolder ? '/site' : undefined)
  const names = dir === undefined ? [] : readdirSync(root + dir)
  return {
    pid,
    service: variables.SERVICE ?? '',
    node: dataDirs.findIndex(dataDir => mounts.includes(dataDir)),
    values: {
      release: number('RELEASE'),
      config: number('OWN_CONFIG'),
      secret: number('OWN_SECRET'),
      appConfig: number('APP_CONFIG'),
      appSecret: number('APP_SECRET'),
    },
    filesAtStart: number('FILES'),
    files: names.includes('version') ? Number(readFileSync(`${root}/site/version`, 'utf8')) : 0,
    names,
  }
}
