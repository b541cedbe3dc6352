/** Tells which versions an update of a function reached, while more than one is in use. */
import { CliError } from '../../base/cli-error.ts'
import type { BodyOf } from '../../wire/client.ts'
import type { WireVersion } from '../../wire/versions.ts'
import type { Session } from '../session.ts'

const limits = ['memory', 'timeout', 'idle_timeout'] as const

export async function noteCanaries(
  session: Session,
  fnId: string,
  update: BodyOf<'PUT /v2/fns/:fn_id'>,
): Promise<void> {
  if (update.config === undefined && limits.every(name => update[name] === undefined)) return
  const versions = await versionsOf(session, fnId)
  for (const note of canaryNotes(versions, update)) session.terminal.note(note)
}

/** Empty if the request fails, because the versions only serve a note. */
export async function versionsOf(
  { client }: Session,
  fnId: string,
): Promise<readonly WireVersion[]> {
  const found = await client
    .request('GET /fnd/v1/fns/:fn_id/versions', { fn_id: fnId })
    .catch(error => {
      if (!(error instanceof CliError)) throw error
    })
  return found?.items ?? []
}

/** The versions besides the current one that have a share or await their promotion. */
export function canariesOf(versions: readonly WireVersion[]): WireVersion[] {
  const current = versions.find(one => one.current)
  if (current === undefined) return []
  const isStaged = (one: WireVersion) => one.version > current.version && one.previous === null
  return versions.filter(one => !one.current && (one.percent > 0 || isStaged(one)))
}

export function canaryNotes(
  versions: readonly WireVersion[],
  update: BodyOf<'PUT /v2/fns/:fn_id'>,
): string[] {
  const current = versions.find(one => one.current)
  if (current === undefined) return []
  return canariesOf(versions).map(one => {
    const missed = [
      ...Object.keys(update.config ?? {}).filter(key => one.config[key] !== current.config[key]),
      ...limits.filter(name => update[name] !== undefined && one[name] !== current[name]),
    ]
    const version = `v${one.version} (${one.percent}% of the calls)`
    if (missed.length === 0) return `this applies to ${version} too`
    const fix = 'deploy it again to change that'
    return `warning: ${version} keeps its own ${missed.join(', ')}; ${fix}`
  })
}
