/** What an app may reach of its host: the servers on loopback, and the metadata service. Pure. */
import type { App } from '../objects.ts'
import { listOf } from '../settings/container-setting-types.ts'

/** An annotation of the app, which only an admin may change. */
export const allowHostSetting = 'fnd.io/allow-host'
export const allowHostSince = 13

/** A port on loopback, the link-local and metadata addresses, or both with all their ports. */
export type HostTarget = number | 'metadata' | 'all'

const targetList = listOf<HostTarget>(
  'targets',
  'ports and the words metadata and all, as in 5432,metadata',
  text => {
    if (text === 'metadata' || text === 'all') return text
    return /^[1-9]\d*$/.test(text) && Number(text) < 2 ** 16 ? Number(text) : undefined
  },
)

/** Stored as `5432,metadata`. */
export const hostTargets: typeof targetList = {
  ...targetList,
  parse: text => targetList.parse(text.toLowerCase()),
}

export function allowedHostOf({ annotations }: Pick<App, 'annotations'>): readonly HostTarget[] {
  return hostTargets.read(JSON.parse(annotations[allowHostSetting] ?? '""')) ?? []
}

export function allowsMetadata(allowed: readonly HostTarget[]): boolean {
  return allowed.includes('metadata') || allowed.includes('all')
}

export interface HostRefusal {
  readonly appName: string
  /** False during the first deploy of an app, which is stored only if that succeeds. */
  readonly isStored: boolean
  readonly allowed: readonly HostTarget[]
  readonly target: Exclude<HostTarget, 'all'>
}

/** The command repeats what is already allowed, because the flag replaces the list. */
export function describeHostRefusal({ appName, isStored, allowed, target }: HostRefusal): string {
  const what =
    target === 'metadata' ? 'a link-local or metadata address' : `port ${target} of the host`
  const list = [...new Set([...allowed, target])].join()
  const command = `fnd apps ${isStored ? 'update' : 'create'} ${appName} --allow-host ${list}`
  return `refused a connection to ${what}; to allow it, an admin can run: ${command}`
}

/** The hint for a failed start whose output has such a refusal. */
export function hostRefusalHintFor(output: string): string | undefined {
  const [, command] =
    /fnd: refused a connection to .*; to allow it, an admin can run: (.*)/.exec(output) ?? []
  return command && `it may not reach the host; an admin can allow that with: ${command.trim()}`
}
