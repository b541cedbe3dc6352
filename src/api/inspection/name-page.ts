/** Searches and pages lists that are sorted by name. Pure. */
import { invalidField } from '../../gateway/queued/options.ts'
import { limitDefault, limitMax, type NamePageQuery } from '../../wire/fields.ts'

function wholeNumber(field: string, text: string, min: number, max: number): number {
  if (/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text)
  throw invalidField(field, `must be a whole number from ${min} to ${max}`)
}

/** `count` is the number of all matches. Throws `FndError`. */
export function namePage<T>(
  all: Iterable<T>,
  nameOf: (item: T) => string,
  { search = '', offset, limit }: NamePageQuery,
): { count: number; items: T[] } {
  const start = offset ? wholeNumber('offset', offset, 0, 1_000_000_000) : 0
  const size = limit ? wholeNumber('limit', limit, 1, limitMax) : limitDefault
  if (search.length > 512) throw invalidField('search', 'must have at most 512 characters')
  const words = [...new Set(search.toLowerCase().split(/\s+/))]
  const matches: { name: string; item: T }[] = []
  for (const item of all) {
    const name = nameOf(item).toLowerCase()
    if (words.every(word => name.includes(word))) matches.push({ name, item })
  }
  matches.sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0))
  return { count: matches.length, items: matches.slice(start, start + size).map(one => one.item) }
}
