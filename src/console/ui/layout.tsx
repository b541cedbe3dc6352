/** Pages, cards, and the states of their data. */

import type { ComponentChildren } from 'preact'
import { useEffect } from 'preact/hooks'
import { useCluster } from '../state/cluster.ts'
import { hrefWith } from '../state/location.ts'
import { type Query, refresh } from '../state/query.ts'
import { can, identity } from '../state/session.ts'
import { Button, type Children, Command } from './basics.tsx'
import { Icon, type IconName } from './icon.tsx'

interface ViewProps extends Children {
  title: string
  parent?: { title: string; href: string }
  badge?: ComponentChildren
  actions?: ComponentChildren
  /** The command that shows the same. */
  command?: string
  /** What the page offers to each role, as the subject of a sentence. */
  needs?: Partial<Record<'deploy' | 'admin', string>>
}

export function View({ title, parent, badge, actions, command, needs, children }: ViewProps) {
  useEffect(() => {
    document.title = `${title} · fnd`
  }, [title])
  return (
    <>
      <header class="view-head">
        <div class="view-title">
          {parent && <a href={parent.href}>{parent.title}</a>}
          <h1>{title}</h1>
          {badge}
        </div>
        {command && <Command text={command} />}
        {actions && <div class="row">{actions}</div>}
      </header>
      <MissingRoles needs={needs} />
      {children}
    </>
  )
}

/** Explains why buttons are missing. */
function MissingRoles({ needs = {} }: { needs: ViewProps['needs'] }) {
  const missing = (['deploy', 'admin'] as const).filter(role => needs[role] && !can(role))
  if (missing.length === 0) return null
  return (
    <p class="muted">
      {missing.map(role => `${needs[role]} needs the role ${role}. `)}
      Your token has the role {identity.value?.role}.
    </p>
  )
}

interface CardProps extends Children {
  title: string
  note?: ComponentChildren
  actions?: ComponentChildren
}

export function Card({ title, note, actions, children }: CardProps) {
  return (
    <section class="card" aria-label={title}>
      <header>
        <h2>{title}</h2>
        <span class="muted grow">{note}</span>
        {actions}
      </header>
      {children}
    </section>
  )
}

export function Empty({ icon, title, children }: Children & { icon?: IconName; title: string }) {
  return (
    <div class="empty">
      {icon && <Icon name={icon} />}
      <strong>{title}</strong>
      {children && <div class="muted">{children}</div>}
    </div>
  )
}

interface LoadedProps<T> {
  query: Query<T>
  children: (data: T) => ComponentChildren
}

export function Loaded<T>({ query: { data, error, isOutdated }, children }: LoadedProps<T>) {
  const { hasQuorum } = useCluster()
  if (data !== undefined) {
    return (
      <div class={error ? 'loaded stale' : 'loaded'} aria-busy={isOutdated}>
        {error && <p class="stale-note">Not up to date</p>}
        {children(data)}
      </div>
    )
  }
  if (error === undefined) {
    return (
      <div class="skeleton" role="status" aria-label="Loading" aria-busy="true">
        <span />
        <span />
        <span />
      </div>
    )
  }
  if (error.status === 404) {
    return (
      <Empty icon="search" title="Not found">
        {error.message}
      </Empty>
    )
  }
  const needsQuorum = error.status === 503 && !hasQuorum
  return (
    <Empty icon="warning" title={needsQuorum ? 'This needs a quorum' : 'This could not be loaded'}>
      <p>{error.message}</p>
      <Button onClick={refresh}>Try again</Button>
    </Empty>
  )
}

interface ChoiceProps {
  kind: 'tabs' | 'segments'
  label: string
  /** The parameter of the URL. Its default is the first option. */
  param: string
  value: string
  options: Readonly<Record<string, string>>
}

export function Choice({ kind, label, param, value, options }: ChoiceProps) {
  return (
    <nav class={kind} aria-label={label}>
      {Object.entries(options).map(([key, text], at) => (
        <a
          key={key}
          href={hrefWith({ [param]: at === 0 ? '' : key, cursor: '' })}
          aria-current={key === value ? 'true' : undefined}
        >
          {text}
        </a>
      ))}
    </nav>
  )
}
