/** Runs an action, and shows its progress and its outcome, also after its dialog was closed. */
import { type Signal, useSignal } from '@preact/signals'
import type { VNode } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { CliError } from '../../base/cli-error.ts'
import { noticeText, sentence } from '../lib/format.ts'
import { errorOf } from '../state/api.ts'
import { Attempt, type Consent, questions } from '../state/attempt.ts'
import { refresh } from '../state/query.ts'
import { identity } from '../state/session.ts'
import { removeToast, showToast, type Toast } from '../state/toasts.ts'
import { Notice } from './basics.tsx'

/** Resolves with a message, or with a result that stays in the dialog. */
export type Run = (attempt: Attempt) => Promise<string | VNode>

export interface ActionState {
  readonly running: Signal<Attempt | undefined>
  /** Why nothing was changed. The form stays, so that it can be corrected. */
  readonly refusal: Signal<string>
  readonly consent: Signal<Consent>
  /** Replaces the form. */
  readonly outcome: Signal<VNode | undefined>
  readonly submit: () => Promise<void>
}

function Notices({ of }: { of: Attempt }): VNode[] {
  return of.notices.value.map(line => (
    <Notice key={line} tone={line.startsWith('warning') ? 'warn' : 'info'}>
      {noticeText(line)}
    </Notice>
  ))
}

export function Progress({ of }: { of: Attempt }): VNode {
  return (
    <>
      <Notices of={of} />
      <p class="muted" role="status">
        {sentence(of.progress.value) || 'Waiting for the outcome…'}
      </p>
    </>
  )
}

function failureText(cause: unknown): string {
  if (!(cause instanceof CliError)) return errorOf(cause).message
  return [cause.message, cause.hint ?? []].flat().map(sentence).join('\n')
}

function Outcome(props: { of: Attempt; result: string | VNode; hasFailed?: boolean }): VNode {
  const { of, result, hasFailed } = props
  return (
    <>
      {typeof result === 'string' ? (
        <Notice tone={hasFailed ? 'bad' : 'info'}>{result}</Notice>
      ) : (
        result
      )}
      <Notices of={of} />
    </>
  )
}

export function useAction(title: string, run: Run, close: () => void): ActionState {
  const running = useSignal<Attempt | undefined>(undefined)
  const refusal = useSignal('')
  const consent = useSignal<Consent>({})
  const outcome = useSignal<VNode | undefined>(undefined)
  /** Shows the progress of an attempt whose dialog was closed. */
  const background = useRef<Toast | undefined>(undefined)
  const author = useRef(identity.peek()).current
  const report = (content: VNode): Toast | undefined => {
    if (identity.peek() !== author) return undefined
    const titled = [<strong key="title">{title.replace(/\?$/, '')}</strong>, content]
    return showToast(titled, { stays: true })
  }
  useLayoutEffect(
    () => () => {
      if (running.value) background.current = report(<Progress of={running.value} />)
    },
    [],
  )
  const show = (content: VNode): void => {
    if (background.current) report(content)
    else outcome.value = content
  }
  const succeed = (attempt: Attempt, result: string | VNode): void => {
    if (typeof result !== 'string' || attempt.notices.value.length > 0)
      show(<Outcome of={attempt} result={result} />)
    else {
      close()
      showToast(result)
    }
  }
  const fail = (attempt: Attempt, cause: unknown): void => {
    const text = failureText(cause)
    const { code } = Object(cause)
    if (attempt.isStored || background.current) {
      const asked = code in questions ? '\nNothing was changed, since this needs your consent.' : ''
      show(<Outcome of={attempt} result={text + asked} hasFailed />)
    } else if (code in questions) consent.value = { ...consent.value, [code]: text.split('\n') }
    else refusal.value = text
  }
  const submit = async (): Promise<void> => {
    if (running.value) return
    const attempt = new Attempt(consent.value)
    running.value = attempt
    refusal.value = ''
    const finish = await run(attempt).then(
      result => () => succeed(attempt, result),
      cause => () => fail(attempt, cause),
    )
    running.value = undefined
    if (background.current) removeToast(background.current)
    finish()
    refresh()
  }
  return { running, refusal, consent, outcome, submit }
}
