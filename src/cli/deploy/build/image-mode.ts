/** Decides from a deploy's flags and the stored function how an image runs. Pure. */
import { CliError } from '../../../base/cli-error.ts'
import { type ImageProgram, skippedEntryPointText } from '../../../model/images/entry-point.ts'
import { commandsSetting, ownCommandOnly } from '../../../model/images/service.ts'
import { functionSettings } from '../../../model/settings/function-settings.ts'

type Values = Readonly<Record<string, unknown>>

export interface ImageChoices {
  readonly mode?: string | undefined
  readonly start?: string | undefined
  /** By process type. `web: none` leaves only the others. */
  readonly commands?: Readonly<Record<string, string>> | undefined
  readonly check?: boolean | undefined
}

export interface ImagePlan {
  /** `detect` leaves the choice to the trial start. */
  readonly mode: 'function' | 'service' | 'detect'
  /** Annotations to add to those of the deploy. */
  readonly annotations: Values
  readonly volumes: readonly string[]
  /** Whether `--entrypoint` is given or stored. */
  readonly hasEntryPoint?: boolean
}

const entryPointSetting = 'fnd.io/service-entrypoint'
const serviceSettings = [
  'fnd.io/named-volumes',
  'fnd.io/keep-image-volumes',
  'fnd.io/port',
  'fnd.io/tcp',
  'fnd.io/publish',
  'fnd.io/any-port',
  'fnd.io/run-once',
  'fnd.io/health-command',
  entryPointSetting,
  commandsSetting,
]
const functionOnlySettings = ['fnd.io/format', 'fnd.io/dialect', 'fnd.io/route']

export function planImage(choices: ImageChoices, sent: Values, stored: Values = {}): ImagePlan {
  const mode = modeOf(choices, sent, stored)
  const paths = sent['fnd.io/volumes'] ?? stored['fnd.io/volumes']
  const volumes = paths ? (functionSettings.volume.paths.type.read(String(paths)) ?? []) : []
  if (mode !== 'service')
    return { mode, volumes, annotations: stored[commandsSetting] ? { [commandsSetting]: '' } : {} }
  const { start, commands } = choices
  // As with a directory, each deploy names all commands.
  const given = (sent[commandsSetting] as Values) || { ...ownCommandOnly, ...commands }
  const all = Object.entries({ ...given, ...(start !== undefined && { web: start }) })
  const wanted = all.filter(([type, line]) => type !== 'web' || line !== 'none')
  const annotations = { [commandsSetting]: Object.fromEntries(wanted) }
  const hasEntryPoint = Boolean(sent[entryPointSetting] ?? stored[entryPointSetting])
  return { mode, volumes, annotations, hasEntryPoint }
}

/** Undefined unless the planned commands bypass the image's entry point unasked. */
export function entryPointWarning(plan: ImagePlan, image: ImageProgram): string | undefined {
  if (plan.hasEntryPoint) return undefined
  return skippedEntryPointText(Object(plan.annotations[commandsSetting] || {}), image)
}

function modeOf(
  { mode, start, commands, check }: ImageChoices,
  sent: Values,
  stored: Values,
): ImagePlan['mode'] {
  if (mode === 'static') {
    throw new CliError('usage', 'an image cannot be a static site', {
      hint: 'pass --mode service or --mode function',
    })
  }
  if (mode === 'function' || mode === 'service') return mode
  if (functionOnlySettings.some(key => sent[key])) return 'function'
  if ((start ?? commands) !== undefined || serviceSettings.some(key => sent[key])) return 'service'
  if (stored[commandsSetting] || sent['fnd.io/init'] === false || sent['fnd.io/any-port'])
    return 'service'
  const all = { ...stored, ...sent }
  const isFunction = functionOnlySettings.some(key => all[key]) || all['fnd.io/network'] === 'none'
  return isFunction || check === false ? 'function' : 'detect'
}

/** The process types that the function has, and that this deploy leaves out. */
export function removedCommands({ annotations }: ImagePlan, stored: Values = {}): string[] {
  const kept = Object(annotations[commandsSetting])
  return Object.keys(stored[commandsSetting] ?? {}).filter(type => !Object.hasOwn(kept, type))
}
