/** Describes a release, for the command line and the console. Pure. */

/** The fields of a release, as the API returns it, that the descriptions need. */
interface Described {
  readonly functions: readonly {
    readonly name: string
    readonly version: number | null
    readonly changed: boolean
  }[]
  readonly app_changed: boolean
  readonly incomplete: boolean
  readonly files: readonly string[]
  readonly profiles: readonly string[]
  readonly undoes: number | null
  readonly undone_by: number | null
  readonly kind?: string | undefined
  readonly served?: boolean | undefined
  readonly to?: number | null | undefined
  readonly summary?: string | null | undefined
}

export function describeReleaseChanges({ functions, app_changed, summary }: Described): string {
  const changed = functions
    .filter(one => one.changed)
    .map(({ name, version }) => `${name} ${version === null ? 'removed' : `v${version}`}`)
  const objects = [...(app_changed ? ['the app'] : []), ...changed].join(', ') || 'nothing'
  return summary ? `${objects}: ${summary}` : objects
}

/** Undefined for an ordinary release. */
export function describeReleaseState(one: Described): string | undefined {
  if (one.incomplete) return 'unfinished deploy'
  const isUnserved = one.served === false && one.kind !== 'record'
  if (one.undoes === null)
    return isUnserved ? 'has not served' : one.undone_by === null ? undefined : 'undone'
  const rollback =
    typeof one.to === 'number' ? `rollback to ${one.to}` : `rollback of ${one.undoes}`
  return isUnserved ? `${rollback}, has not served` : rollback
}

export function describeReleaseFiles({ files, profiles }: Described): string {
  return [...files, ...profiles.map(name => `--profile ${name}`)].join(' ')
}

interface Undone {
  readonly action: 'create' | 'update' | 'delete' | 'keep'
  readonly name: string
  readonly details: readonly string[]
}

export function describeRollbackChange({ action, name, details }: Undone): string {
  const verb = { create: ' comes back', delete: ' is removed', update: '', keep: '' }[action]
  return `${name}${verb}${details.length > 0 ? `: ${details.join(', ')}` : ''}`
}

/** In the refusal to undo an app's first deploy, which has no error code of its own. */
export const nothingBeforeText = 'had nothing to run before'
