/** The text of `INFO`. */
import type { Totals } from './data/totals.ts'
import type { Args } from './types.ts'

export type InfoFields = Readonly<Record<string, string | number>>
/** The key is the section's title. */
export type InfoSections = Readonly<Record<string, InfoFields>>

export function isSectionWanted(title: string, names: Args): boolean {
  const accepted = ['all', 'default', 'everything', title.toLowerCase()]
  return names.length === 0 || names.some(name => accepted.includes(name.toLowerCase()))
}

/** `names` are the command's arguments. */
export function formatInfo(sections: InfoSections, names: Args): string {
  return Object.entries(sections)
    .filter(([title]) => isSectionWanted(title, names))
    .map(([title, fields]) => [`# ${title}`, ...Object.entries(fields).map(pair => pair.join(':'))])
    .map(lines => `${lines.join('\r\n')}\r\n`)
    .join('\r\n')
}

export function parseInfo(text: string): InfoSections {
  const sections = text
    .split(/^# /m)
    .slice(1)
    .map(section => {
      const fields = section.matchAll(/^(\w+):(.*)/gm).map(([, name, value]) => [name, value])
      return [section.split(/\s/, 1)[0], Object.fromEntries(fields)]
    })
  return Object.fromEntries(sections)
}

export function keyspaceFields(totals: Pick<Totals, 'keyCount' | 'expiringCount'>): InfoFields {
  const { keyCount, expiringCount } = totals
  return keyCount === 0 ? {} : { db0: `keys=${keyCount},expires=${expiringCount},avg_ttl=0` }
}
