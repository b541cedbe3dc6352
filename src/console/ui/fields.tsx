/** Inputs of forms, and filters that are bound to the URL. */

import { type Signal, useSignal } from '@preact/signals'
import { useId, useLayoutEffect, useRef } from 'preact/hooks'
import { restoreLineEnds, withLineFeeds } from '../lib/line-ends.ts'
import { api } from '../state/api.ts'
import { route, setFilter } from '../state/location.ts'
import { useQuery } from '../state/query.ts'
import { Icon } from './icon.tsx'

interface FieldProps {
  label: string
  value: Signal<string>
  hint?: string | undefined
  placeholder?: string
  rows?: number
  options?: Readonly<Record<string, string>>
  isSecret?: boolean
  required?: boolean
  readOnly?: boolean
  pattern?: string
  inputMode?: 'numeric' | 'decimal'
}

export function Field({ label, value, hint, rows, options, isSecret, ...rest }: FieldProps) {
  const id = useId()
  const original = useRef(value.peek())
  const shared = {
    id,
    value: withLineFeeds(value.value),
    'aria-describedby': hint && `${id}-hint`,
    onInput: (event: { currentTarget: { value: string } }) => {
      value.value = restoreLineEnds(original.current, event.currentTarget.value)
    },
  }
  const text = { ...shared, ...rest, spellcheck: false, autocomplete: 'off' }
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {options ? (
        <select {...shared}>
          <Options of={options} />
        </select>
      ) : rows ? (
        <textarea {...text} rows={rows} class={isSecret ? 'masked' : undefined} />
      ) : isSecret ? (
        <input {...text} type="password" />
      ) : (
        <input {...text} type="text" autocapitalize="off" />
      )}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  )
}

export function Options({ of }: { of: Readonly<Record<string, string>> }) {
  return Object.entries(of).map(([value, text]) => (
    <option key={value} value={value}>
      {text}
    </option>
  ))
}

interface FilterProps {
  param: string
  label: string
  /** Applies while typing. Other filters need a whole name, and apply on Enter or on leaving. */
  isSearch?: boolean
  suggests?: 'app' | 'function'
  /** The parameters that would override this one, and end when it is set. */
  replaces?: readonly string[]
  /** Called on Enter and Down, once the filter is applied. */
  onDone?: () => void
}

export function Filter({ param, label, isSearch, suggests, replaces = [], onDone }: FilterProps) {
  const applied = route.value.params[param] ?? ''
  const draft = useSignal(applied)
  const isFocused = useSignal(false)
  const timer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined)
  const id = useId()
  // An effect that ran after the next key would undo that key.
  useLayoutEffect(() => {
    draft.value = applied
    return () => clearTimeout(timer.current)
  }, [applied])
  const search =
    suggests && isFocused.value
      ? api('GET /fnd/v1/fns/search', { query: { search: draft.value } })
      : undefined
  const found = useQuery(search, { keepsData: true, everyMs: 60_000 }).data?.items
  const names = new Set(
    found?.map(fn => fn.function.replace(suggests === 'app' ? /\/.*/ : /$/, '')),
  )
  const apply = () => {
    clearTimeout(timer.current)
    const value = isSearch ? draft.value : draft.value.trim()
    const ended = Object.fromEntries(value === '' ? [] : replaces.map(name => [name, '']))
    if (value !== applied) setFilter({ ...ended, [param]: value })
  }
  const onKeyDown = (event: KeyboardEvent) => {
    if (!onDone || event.isComposing || !['Enter', 'ArrowDown'].includes(event.key)) return
    event.preventDefault()
    apply()
    onDone()
  }
  return (
    <div class={isSearch ? 'filter search' : 'filter'}>
      {isSearch && <Icon name="search" />}
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        spellcheck={false}
        autocomplete="off"
        autocapitalize="off"
        list={id}
        value={draft.value}
        onFocus={() => {
          isFocused.value = true
        }}
        onBlur={() => {
          isFocused.value = false
        }}
        onChange={apply}
        onKeyDown={onKeyDown}
        onInput={event => {
          draft.value = event.currentTarget.value
          clearTimeout(timer.current)
          if (isSearch || draft.value === '') timer.current = setTimeout(apply, 150)
        }}
      />
      <datalist id={id}>
        {[...names].map(name => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </div>
  )
}
