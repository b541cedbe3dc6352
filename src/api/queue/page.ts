/** Pagination of calls. A cursor is a position in an index of the queue. */
import { FndError } from '../../base/errors.ts'
import type { Page } from '../../store/state/rows.ts'
import { pageFrom } from '../objects/page.ts'

export function callPageFrom(query: Parameters<typeof pageFrom>[0]): Page {
  const page = pageFrom(query)
  if (!/^[\da-z]{0,20}$/.test(page.after)) throw new FndError('invalid-cursor', { field: 'cursor' })
  return page
}

export function cursorOf(position: string | undefined): string | undefined {
  return position && Buffer.from(position).toString('base64url')
}
