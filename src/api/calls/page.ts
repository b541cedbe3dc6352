/** Pages of calls: the cursor is a place in an index of the queue. */
import { FndError } from '../../errors.ts'
import type { Page } from '../../store/state/rows.ts'
import { pageFrom } from '../objects/page.ts'

export function placeFrom(query: Parameters<typeof pageFrom>[0]): Page {
  const page = pageFrom(query)
  if (!/^[\da-z]{0,20}$/.test(page.after)) throw new FndError('invalid-cursor', { field: 'cursor' })
  return page
}

export function cursorOf(place: string | undefined): string | undefined {
  return place && Buffer.from(place).toString('base64url')
}
