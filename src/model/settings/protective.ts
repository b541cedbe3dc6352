/**
 * Recognises attempts to write a setting that protects something. Other unknown names are ignored,
 * because Fn's tools write some, but ignoring a protective setting would leave a function open.
 */
import { editDistance } from '../../base/near.ts'

/** Each setting by its name in a project file, with where it belongs there. */
const places = {
  private: 'in a function',
  jwt_key: 'in a function',
  rate_limit: 'in a function',
  rate_limit_by: 'in a function',
  network: 'in a function',
  networks: 'in a function',
  exclude: 'in a function',
  read_only: 'in a service, or in an entry of its files',
  cap_drop: 'in a service',
  methods: 'in a trigger',
  memory_quota: 'at the top of app.yaml',
  isolated: 'at the top of app.yaml',
  invoke_key: 'as fnd.io/invoke-key under the annotations of the app',
} as const

export type ProtectiveName = keyof typeof places

const names = Object.keys(places) as ProtectiveName[]

function lettersOf(text: string): string {
  return text.toLowerCase().replace(/[^a-z\d]/g, '')
}

/** The setting that `key` names, in any case and punctuation, and with up to `typosMax` typos. */
function protectiveNameOf(key: string, typosMax = 2): ProtectiveName | undefined {
  const given = lettersOf(key)
    .replace(/^(?:fndio|fnd|is(?!ol))/, '')
    .replace(/secret$/, 'key')
  if (given.length > 20 || given === 'include') return undefined
  const distances = names.map(name => editDistance(given, lettersOf(name)))
  const least = Math.min(...distances)
  return least <= typosMax ? names[distances.indexOf(least)] : undefined
}

/**
 * The setting that an unknown field asks for. Undefined if the field asks for no protection, as
 * `private: false` does.
 */
export function protectionAskedBy(
  key: string,
  value: string,
  typosMax?: number,
): ProtectiveName | undefined {
  const isOff = /^(?:false|no|off|0)$/i.test(value)
  if (lettersOf(key).replace(/^is/, '') === 'public') return isOff ? 'private' : undefined
  if (lettersOf(value) === 'private' && /^(?:access|visibility)$/i.test(key)) return 'private'
  return isOff || value === '' ? undefined : protectiveNameOf(key, typosMax)
}

export function placeOf(name: ProtectiveName): string {
  return places[name]
}

/** The annotation that stores the setting. */
export function annotationOf(name: ProtectiveName): string {
  return `fnd.io/${name.replaceAll('_', '-')}`
}

/** The setting that an annotation with a mistyped `fnd.io/` names. */
export function protectiveAnnotationOf(key: string): ProtectiveName | undefined {
  const [, prefix = '', name = ''] = /^([a-z]+(?:[._-]?[a-z]{2})?)[/.:_-]+(.+)$/i.exec(key) ?? []
  const isOwn = lettersOf(prefix) === 'fnd' || editDistance(lettersOf(prefix), 'fndio') <= 1
  return isOwn ? protectiveNameOf(name) : undefined
}
