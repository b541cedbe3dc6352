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

export function keyspaceFields({ databases }: Totals): InfoFields {
  const fields = databases.flatMap((one, number) =>
    one?.keyCount
      ? [[`db${number}`, `keys=${one.keyCount},expires=${one.expiringCount},avg_ttl=0`]]
      : [],
  )
  return Object.fromEntries(fields)
}

/** The number of keys in each database that has any. */
export function keyCountsIn({ Keyspace = {} }: InfoSections): Map<number, number> {
  const counts = new Map<number, number>()
  for (const [name, text] of Object.entries(Keyspace)) {
    const [, database, count] = /^db(\d+):keys=([1-9]\d*)/.exec(`${name}:${text}`) ?? []
    if (count !== undefined) counts.set(Number(database), Number(count))
  }
  return counts
}
