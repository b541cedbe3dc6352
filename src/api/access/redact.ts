/** Hides from the role `read` what may be secret in any JSON response. Pure. */
import { hiddenValue, jwtKeySetting } from '../../model/settings/settings.ts'
import { isPlainObject } from '../body.ts'

/** Fields whose keys stay, and whose values are hidden. */
const maps = new Set(['config', 'headers', 'fnd.io/headers'])
const values = new Set(['body', 'jwt_key', jwtKeySetting])
/** Fields with URLs of others, where a user, a path or a query may be a credential. */
const urls = new Set(['delivery_to', 'error', 'fnd.io/on-success', 'fnd.io/on-failure'])

export function redact(value: unknown, key = ''): unknown {
  if (values.has(key)) return value === '' ? value : hiddenValue
  if (typeof value === 'string') return redactText(value, key)
  if (Array.isArray(value)) return value.map(each => redact(each))
  if (!isPlainObject(value)) return value
  // API v1's clients expect a list for each header.
  const hide = (each: unknown) => (Array.isArray(each) ? [hiddenValue] : hiddenValue)
  const entries = Object.entries(value).map(([name, each]) => [
    name,
    maps.has(key) ? hide(each) : redact(each, name),
  ])
  return Object.fromEntries(entries)
}

function redactText(text: string, key: string): string {
  if (urls.has(key)) return text.replace(/\bhttps?:\/\/\S+/gi, originOnly)
  if (key === 'syslog_url') return text.replace(/(?<=:\/\/).*@/, `${hiddenValue}@`)
  // The query of a schedule's path, and the tag that makes a version's URL work.
  if (key === 'path') return text.replace(/\?.*/, `?${hiddenValue}`)
  return key.endsWith('url') ? text.replace(/(@v\d+-)[\da-f]{16}/, `$1${hiddenValue}`) : text
}

function originOnly(url: string): string {
  return `${URL.parse(url)?.origin ?? ''}/${hiddenValue}`
}
