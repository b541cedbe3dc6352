/** Judges the keys of a stack by the table in `keys.ts`. Pure. */
import { nearNames } from '../../base/near.ts'
import { flagSettings } from '../../model/settings/function-settings.ts'
import { fieldNameOf } from '../../model/settings/setting.ts'
import { keyRows } from './keys.ts'
import { isForeignExtension } from './spec/parse.ts'
import type { Stack } from './spec/stack.ts'
import type { Value } from './spec/value.ts'

const keysByParent = Map.groupBy(keyRows.keys(), key => key.replace(/\.?[^.]+$/, ''))
const fndFields = ['host', 'schedules', ...flagSettings.map(fieldNameOf)]

/** Skips inactive services, and volumes and networks that no active one uses, as Compose does. */
export function checkKeys({ root, services }: Stack): void {
  const all = [...services.values()]
  const sourcesOf = (key: string) =>
    all.flatMap(one => one.itemsOf(key)).map(one => one.textOf('source'))
  const networks = all.flatMap(one => [...(one.get('networks')?.entries().keys() ?? ['default'])])
  const used = { services: [...services.keys()], volumes: sourcesOf('volumes'), networks }
  const entries = new Map(root.entries())
  for (const [key, names] of Object.entries<readonly unknown[]>(used)) {
    const section = root.get(key)
    const kept = [...(section?.entries() ?? [])].filter(([name]) => names.includes(name))
    if (section !== undefined) entries.set(key, section.with(new Map(kept)))
  }
  checkBelow(root.with(entries), '')
}

function checkBelow({ content }: Value, parent: string): void {
  const known = keysByParent.get(parent)?.map(key => key.replace(/.*\./, ''))
  if (known === undefined || content === null || typeof content === 'string') return
  if (Array.isArray(content)) {
    for (const item of content) checkBelow(item, parent)
    return
  }
  for (const [name, value] of content) {
    const own = known.find(one => one === '*' || one === name)
    if (own !== undefined) checkKey(value, parent === '' ? own : `${parent}.${own}`)
    else if (!isForeignExtension(name))
      value.refuse(`is not a key of Compose; ${adviceFor(name, known, parent)}`)
    else if (/^x-[fnd]{2,4}$/i.test(name)) value.warn('is ignored; did you mean x-fnd?')
  }
}

function checkKey(value: Value, key: string): void {
  const { verdict, text = '', except = [] } = keyRows.get(key) ?? {}
  const reason = text.replaceAll('`', '')
  if (verdict === 'refused' && !isHarmless(value, except)) value.refuse(`is refused: ${reason}`)
  if (verdict === 'warned' && !isHarmless(value, except)) value.warn(`is ignored: ${reason}`)
  checkBelow(value, key)
}

function isHarmless({ content }: Value, except: readonly string[]): boolean {
  if (content instanceof Map) return content.size === 0
  if (Array.isArray(content)) return content.every(one => isHarmless(one, except))
  return content === null || ['', 'false', ...except].includes(content)
}

function adviceFor(name: string, known: readonly string[], parent: string): string {
  if (name === 'x-fnd') return 'put it directly in a service, or at the top of the file'
  const [near] = nearNames(name, known)
  if (near !== undefined) return `did you mean ${near}?`
  if (parent === 'services.*' && fndFields.includes(name)) return 'put it under x-fnd'
  return parent === ''
    ? "services belong under services, and fnd's own format needs the name app.yaml"
    : 'check its spelling and indentation'
}
