/** Describes the record of a deploy, for the command line and the console. Pure. */

/** The fields of a deploy record, as the API returns it, that the descriptions need. */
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
}

export function describeDeployChanges({ functions, app_changed }: Described): string {
  const changed = functions
    .filter(one => one.changed)
    .map(({ name, version }) => `${name} ${version === null ? 'removed' : `v${version}`}`)
  return [...(app_changed ? ['the app'] : []), ...changed].join(', ') || 'nothing'
}

/** Undefined for an ordinary deploy. */
export function describeDeployState({
  undoes,
  undone_by,
  incomplete,
}: Described): string | undefined {
  if (undoes !== null) return `rollback of ${undoes}`
  if (undone_by !== null) return 'undone'
  return incomplete ? 'incomplete' : undefined
}

export function describeDeployFiles({ files, profiles }: Described): string {
  return [...files, ...profiles.map(name => `--profile ${name}`)].join(' ')
}

/** In the refusal to undo an app's first deploy, which has no error code of its own. */
export const nothingBeforeText = 'had nothing to run before'
