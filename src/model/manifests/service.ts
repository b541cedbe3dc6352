/** The manifest of a web service: a whole project, which is run by its own commands. */
import { functionSettings } from '../settings/function-settings.ts'
import type { WithDroppedRule } from './dropped-rule.ts'

export interface ServiceManifest extends WithDroppedRule {
  readonly version: 1
  readonly kind: 'service'
  /** The project's directory inside the bundle; absent: its root. */
  readonly cwd?: string
  /** Shell commands by process type. `web` gets the requests; the others have no port. */
  readonly processes: Readonly<Record<string, string>>
  /** `node` is the range of versions that the project accepts, as in package.json. */
  readonly engines?: { readonly node?: string }
  /** Variables of every process, unless the config sets them. */
  readonly env?: Readonly<Record<string, string>>
  /** Where the commands, or the scripts that they call, give `--permission` to Node. */
  readonly permissionFlagIn?: string
  /** The commands start Bun, and never Node. */
  readonly startsOnlyBun?: true
}

/** What a new web service gets where it differs from a function. */
export const serviceDefaults = {
  memoryMb: functionSettings.limits.memoryMb.serviceDefault,
  idleTimeoutS: functionSettings.limits.idleTimeoutS.serviceDefault,
  isAlwaysOn: functionSettings.instance.isAlwaysOn.serviceDefault,
  concurrency: 100,
} as const

/** The facts about a written file that decide which advice `dataWarning` gives for keeping it. */
export interface WrittenPlace {
  readonly usesNamedVolumes?: boolean
  readonly keepsContainer?: boolean | undefined
  /** The mount point of the project's files, if the file is among them. */
  readonly upload?: string | undefined
}

export function dataWarning(path: string, place: WrittenPlace = {}): string {
  const when = place.keepsContainer ? 'its container is replaced' : 'it stops'
  return (
    `the service wrote ${path}, which will not be kept: each instance has its own files, ` +
    `and they are discarded when ${when}. ${keepingAdvice(place)}`
  )
}

function keepingAdvice({ usesNamedVolumes, upload }: WrittenPlace): string {
  const takeover = 'A new volume takes over the files of an instance that is still running.'
  if (upload !== undefined) return `Make ${upload} a named volume instead of an upload. ${takeover}`
  if (!usesNamedVolumes) return `Keep its directory with --volume, or use a database. ${takeover}`
  return (
    'Mount a named volume at its directory. That takes over only what was written to mounted ' +
    'files, so first save any others with docker cp on its node.'
  )
}

/** The variables in which npm passes fields of package.json to a script. */
export function npmVariables(json: object): Record<string, string> {
  const { name, version, config } = Object(json)
  const flatten = (key: string, value: unknown): [string, string][] => {
    if (value === undefined || /\W/.test(key)) return []
    if (!(value instanceof Object)) return [[key, String(value ?? '')]]
    return Object.entries(value).flatMap(([inner, one]) => flatten(`${key}_${inner}`, one))
  }
  return Object.fromEntries(flatten('npm_package', { name, version, config }))
}
