/** The rules by which a later file, or a service that extends another, overrides. Pure. */
import { targetOf } from './long-forms.ts'
import { Value } from './value.ts'

/**
 * The paths whose values are replaced instead of merged. Slashes separate the keys, since the name
 * of a service may have dots.
 */
const replaced =
  /^\/services\/[^/]+\/(?:command|entrypoint|healthcheck\/test|(?:environment|build\/args)\/.*)$/

/** The result keeps the tags of `over`, which also apply to earlier files. */
export function merge(base: Value | undefined, over: Value, path = ''): Value {
  if (base === undefined || over.origin.tag !== undefined || replaced.test(path)) return over
  if (over.content === null) return base
  if (Array.isArray(base.content) && Array.isArray(over.content))
    return over.with([...base.content, ...over.content])
  if (!(base.content instanceof Map && over.content instanceof Map)) return over
  const entries = new Map(base.content)
  for (const [key, one] of over.content)
    entries.set(key, merge(entries.get(key), one, `${path}/${key}`))
  return (path === '' ? over : base).with(entries)
}

/** Removes what is reset or mounted over, and gives each value the key that it has ended up at. */
export function settle(value: Value, keys: readonly string[] = []): Value {
  const { content } = value
  const origin = { ...value.origin, key: keys.join('.'), tag: undefined }
  const stays = (one: Value): boolean => one.origin.tag !== 'reset'
  if (content instanceof Map) {
    const entries = [...content].filter(([, one]) => stays(one))
    const settled = entries.map(([key, one]) => [key, settle(one, [...keys, key])] as const)
    return new Value(new Map(settled), origin)
  }
  if (!Array.isArray(content)) return new Value(content, origin)
  const items = content.filter(stays).map(one => settle(one, keys))
  const section = keys[0] === 'services' && keys.length === 3 ? keys[2] : undefined
  const unique = new Map(items.map(one => [identityOf(section, one), one]))
  return new Value([...unique.values()], origin)
}

function identityOf(section: string | undefined, item: Value): unknown {
  if (section === 'env_file') return item.get('path')?.path()
  const isMount = section === 'volumes' || section === 'secrets' || section === 'configs'
  return isMount ? targetOf(section, item) : item
}
