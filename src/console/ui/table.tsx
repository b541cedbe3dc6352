import type { ComponentChildren } from 'preact'
import { count } from '../lib/format.ts'
import { hrefWith, route } from '../state/location.ts'

export interface Column<T> {
  readonly title: string
  readonly cell: (row: T) => ComponentChildren
  /** `minor` is left out on narrow screens. `wrap` is for text of any length. */
  readonly kind?: 'number' | 'minor' | 'number minor' | 'wrap' | 'actions' | 'center'
}

interface TableProps<T> {
  rows: readonly T[]
  keyOf: (row: T) => string | number
  columns: readonly (Column<T> | false)[]
  empty: ComponentChildren
}

/** On a phone, each row becomes a block whose cells carry their titles. */
export function Table<T>({ rows, keyOf, columns: given, empty }: TableProps<T>) {
  if (rows.length === 0) return <>{empty}</>
  const columns = given.filter(column => column !== false)
  return (
    <div class="table">
      <table>
        <thead>
          <tr>
            {columns.map(({ title, kind }) => (
              <th key={title} scope="col" class={kind}>
                <span class={kind === 'actions' ? 'unseen' : undefined}>{title}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(row => (
            <tr key={keyOf(row)}>
              {columns.map(({ title, kind, cell }) => (
                <td key={title} class={kind} data-title={title}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}

function PageLink({ to, children }: { to: string | false | undefined; children: string }) {
  const onClick = () => {
    if (to) location.hash = to
  }
  // A button that is disabled on the last page would lose the focus.
  return (
    <button type="button" class="button" aria-disabled={!to} onClick={onClick}>
      {children}
    </button>
  )
}

export function currentOffset(): number {
  return Math.max(0, Math.floor(Number(route.value.params.offset)) || 0)
}

export function Pager({ total, size }: { total: number; size: number }) {
  const offset = currentOffset()
  if (offset === 0 && total <= size) return null
  const end = Math.min(total, offset + size)
  const previous = Math.max(0, Math.min(offset, total) - size)
  return (
    <footer class="pager">
      <span class="muted grow">
        {offset < end && `${count(offset + 1)}–${count(end)} of ${count(total)}`}
      </span>
      <PageLink to={offset > 0 && hrefWith({ offset: previous || '' })}>Previous</PageLink>
      <PageLink to={end < total && hrefWith({ offset: end })}>Next</PageLink>
    </footer>
  )
}

const orders = {
  time: { note: 'Newest first', first: 'Newest', further: 'Older' },
  name: { note: 'By name', first: 'First', further: 'Next' },
}

interface CursorPagerProps {
  next: string | undefined
  order?: keyof typeof orders
}

export function CursorPager({ next, order = 'time' }: CursorPagerProps) {
  const { note, first, further } = orders[order]
  const { cursor } = route.value.params
  if (!cursor && !next) return null
  return (
    <footer class="pager">
      <span class="muted grow">{note}</span>
      <PageLink to={cursor && hrefWith({ cursor: '' })}>{first}</PageLink>
      <PageLink to={next && hrefWith({ cursor: next })}>{further}</PageLink>
    </footer>
  )
}
