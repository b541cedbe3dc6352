/** The small elements that all views share. */

import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import { capitalised, localTime, none, relative } from '../lib/format.ts'
import { appHref, fnHref } from '../lib/route.ts'
import { useCluster } from '../state/cluster.ts'
import { nowMs } from '../state/page.ts'
import { Icon, type IconName } from './icon.tsx'

export type Tone = 'good' | 'warn' | 'bad' | 'info' | 'neutral'
export type Children = { children?: ComponentChildren }

interface ButtonProps extends Children {
  kind?: 'primary' | 'danger' | 'quiet' | undefined
  icon?: IconName
  /** The accessible name, where the text is absent or needs its row's context. */
  label?: string
  onClick?: () => void
  disabled?: boolean
}

/** Without `onClick`, it submits its form. */
export function Button({ kind, icon, label, children, onClick, disabled }: ButtonProps) {
  return (
    <button
      type={onClick ? 'button' : 'submit'}
      class={`button ${kind ?? ''} ${children ? '' : 'square'}`}
      aria-label={label}
      title={children ? undefined : label}
      disabled={disabled}
      onClick={onClick}
    >
      {icon && <Icon name={icon} />}
      {children}
    </button>
  )
}

export function Badge({ tone = 'neutral', children }: Children & { tone?: Tone }) {
  return <span class={`badge ${tone}`}>{children}</span>
}

const tones: Readonly<Record<string, Tone>> = {
  ...{ done: 'good', up: 'good', active: 'good', healthy: 'good', running: 'info' },
  ...{ failed: 'bad', failing: 'bad', down: 'bad', expired: 'bad', 'no-quorum': 'bad' },
  ...{ paused: 'warn', behind: 'warn', slow: 'warn', draining: 'warn', degraded: 'warn' },
  backoff: 'bad',
  crashing: 'bad',
  unhealthy: 'bad',
  'service-down': 'bad',
  'service-crashing': 'bad',
  'service-unhealthy': 'bad',
  'service-waiting': 'warn',
  'calls-failing': 'bad',
  'change-failed': 'bad',
  'queue-behind': 'warn',
  'failed-calls': 'warn',
  warning: 'warn',
}

export function toneOf(state: string): Tone {
  return tones[state] ?? 'neutral'
}

/** These remain true while the server does not respond. */
const finalStates = ['done', 'failed', 'cancelled', 'expired']

/** The state of a call, a function, a node or the cluster. */
export function State({ of }: { of: string }) {
  const isUnknown = useCluster().status.error !== undefined && !finalStates.includes(of)
  const state = isUnknown ? 'unknown' : of
  return <span class={`state ${toneOf(state)}`}>{capitalised(state.replace('-', ' '))}</span>
}

export function HttpStatus({ status }: { status: number }) {
  return <Badge tone={status >= 500 ? 'bad' : status >= 400 ? 'warn' : 'good'}>{status}</Badge>
}

export function Time({ at, absent = none }: { at: string | null | undefined; absent?: string }) {
  if (!at) return <span class="muted">{absent}</span>
  return (
    <time dateTime={at} title={localTime(at).slice(0, 19)}>
      {relative(at, nowMs.value)}
    </time>
  )
}

export function FnLink({ name }: { name: string }) {
  const at = name.indexOf('/') + 1
  return (
    <a class="name" href={fnHref(name)}>
      <span class="muted">{name.slice(0, at)}</span>
      {name.slice(at)}
    </a>
  )
}

export function AppLink({ name }: { name: string }) {
  return (
    <a class="name" href={appHref(name)}>
      {name}
    </a>
  )
}

export function Meter({ share, children }: Children & { share: number }) {
  return (
    <span class="meter">
      <span>{children}</span>
      <Bar share={share} tone={share > 0.9 ? 'bad' : share > 0.75 ? 'warn' : 'info'} />
    </span>
  )
}

export function Bar({ share, tone = 'info' }: { share: number; tone?: Tone }) {
  return (
    <span class={`bar ${tone}`}>
      <span style={{ width: `${Math.min(100, 100 * share)}%` }} />
    </span>
  )
}

/** Browsers offer the clipboard only with HTTPS or on loopback. */
async function copy(text: string): Promise<boolean> {
  if (navigator.clipboard) return navigator.clipboard.writeText(text).then(() => true)
  const put = (event: ClipboardEvent) => {
    event.clipboardData?.setData('text/plain', text)
    event.preventDefault()
  }
  document.addEventListener('copy', put, { once: true })
  return document.execCommand('copy')
}

export function Copy({ text, what }: { text: string; what: string }) {
  const [result, setResult] = useState<'check' | 'warning' | undefined>(undefined)
  const onClick = async () => {
    setResult((await copy(text).catch(() => false)) ? 'check' : 'warning')
    setTimeout(() => setResult(undefined), 1500)
  }
  const label = result ? { check: 'Copied', warning: 'Copying failed' }[result] : `Copy ${what}`
  return (
    <Button kind="quiet" icon={result ?? 'copy'} label={label} onClick={() => void onClick()} />
  )
}

export function Command({ text, what = 'command' }: { text: string; what?: string }) {
  return (
    <div class={`snippet ${what}`}>
      <code>{text}</code>
      <Copy text={text} what={what} />
    </div>
  )
}

export function Notice({ tone, title, children }: Children & { tone: Tone; title?: string }) {
  return (
    <div class={`notice ${tone}`} role={tone === 'bad' ? 'alert' : 'status'}>
      <Icon name={tone === 'good' ? 'ok' : 'warning'} />
      <div>
        {title && <strong>{title} </strong>}
        {children}
      </div>
    </div>
  )
}

export function Facts({ of }: { of: readonly (readonly [string, ComponentChildren])[] }) {
  return (
    <dl class="facts">
      {of.flatMap(([name, value], at) =>
        value ? (
          <div key={at}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ) : (
          []
        ),
      )}
    </dl>
  )
}
