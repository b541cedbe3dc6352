/** Every action is a dialog. It lives outside the views, so no refresh can close or reset it. */

import { signal } from '@preact/signals'
import { cloneElement, type VNode } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { noticeText } from '../lib/format.ts'
import type { Consent } from '../state/attempt.ts'
import { useCluster } from '../state/cluster.ts'
import { isSelecting } from '../state/page.ts'
import { removeToast, toasts } from '../state/toasts.ts'
import { Button, type Children, Command, Notice } from './basics.tsx'
import { Icon } from './icon.tsx'
import { Progress, type Run, useAction } from './outcome.tsx'

const current = signal<VNode | undefined>(undefined)

export function openDialog(dialog: VNode | undefined): void {
  // The key keeps a dialog from inheriting the state of the previous one.
  current.value = dialog && cloneElement(dialog, { key: dialog })
}

export function Overlays(): VNode {
  return (
    <>
      {current.value}
      <div class="toasts" role="status">
        {isSelecting.value && <div class="toast">Updates wait while text is selected</div>}
        {toasts.value.map(toast =>
          toast.stays ? (
            <div key={toast} class="report">
              <div class="stack grow">{toast.content}</div>
              <Button
                kind="quiet"
                icon="close"
                label="Dismiss"
                onClick={() => removeToast(toast)}
              />
            </div>
          ) : (
            <div key={toast} class="toast">
              <Icon name="ok" />
              {toast.content}
            </div>
          ),
        )}
      </div>
    </>
  )
}

export interface ActionProps extends Children {
  title: string
  /** The text of the button. */
  verb: string
  command: string
  isDestructive?: boolean
  /** Why the form cannot be sent as it is. */
  invalid?: string | undefined
  /** What the user must see before sending is still loading. */
  isLoading?: boolean
  worksWithoutQuorum?: boolean
  run: Run
}

function verbWith(verb: string, consent: Consent): string {
  if (consent['discards-database']) return `${verb} and discard`
  return consent['restarts-database'] && verb !== 'Restart' ? `${verb} and restart` : verb
}

function Warnings({ consent, needsQuorum }: { consent: Consent; needsQuorum: boolean }): VNode {
  const { hasQuorum, status } = useCluster()
  return (
    <>
      {status.error && <Notice tone="warn">{status.error.message}</Notice>}
      {!hasQuorum && needsQuorum && (
        <Notice tone="warn">This needs a quorum, and the cluster has none.</Notice>
      )}
      {Object.entries(consent).flatMap(([code, lines]) =>
        lines.map(line => (
          <Notice key={line} tone={code === 'discards-database' ? 'bad' : 'warn'}>
            {noticeText(line)}
          </Notice>
        )),
      )}
    </>
  )
}

/** Enter must neither confirm a destructive action nor dismiss a token by accident. */
function focusFirst(dialog: HTMLDialogElement, wantsField: boolean, isCareful: boolean): void {
  const selectors = [
    '.snippet:not(.equivalent *) button',
    ...(wantsField ? ['input:not([readonly]), textarea, select'] : []),
    isCareful ? 'footer button' : 'footer button[type=submit]:enabled',
  ]
  selectors
    .map(selector => dialog.querySelector<HTMLElement>(selector))
    .find(Boolean)
    ?.focus()
}

export function Action(props: ActionProps): VNode {
  const { title, command, invalid, isLoading, children } = props
  const element = useRef<HTMLDialogElement>(null)
  const close = (): void => {
    // The close event comes late, when the next dialog may be open.
    if (element.current === null) return
    element.current.close()
    openDialog(undefined)
    // The button that opened it may be gone.
    if (!document.activeElement?.closest('.shell')) {
      document.querySelector('main')?.focus({ preventScroll: true })
    }
  }
  const { running, refusal, consent, outcome, submit } = useAction(title, props.run, close)
  const asked = Object.keys(consent.value).length
  const isDestructive = props.isDestructive || asked > 0
  const isBlocked = Boolean(invalid || isLoading)
  useLayoutEffect(() => {
    const dialog = element.current
    if (dialog === null) return
    const isOpening = !dialog.open
    if (isOpening) dialog.showModal()
    if (isOpening || asked > 0 || outcome.value)
      focusFirst(dialog, isOpening, isDestructive || outcome.value !== undefined)
  }, [outcome.value, asked])
  const onSubmit = (event: Event): void => {
    event.preventDefault()
    if (!isBlocked) void submit()
  }
  const onCancel = (event: Event): void => {
    event.preventDefault()
    close()
  }
  // The consent was given for other values.
  const onInput = (): void => {
    if (asked > 0) consent.value = {}
  }
  return (
    <dialog ref={element} aria-labelledby="dialog-title" onCancel={onCancel} onClose={close}>
      <form onSubmit={onSubmit} onInput={onInput}>
        <h2 id="dialog-title">{title}</h2>
        {outcome.value ?? (
          <>
            {children}
            <div class="field equivalent">
              <small>On the command line</small>
              <Command text={command} />
            </div>
            <Warnings consent={consent.value} needsQuorum={!props.worksWithoutQuorum} />
            {running.value && <Progress of={running.value} />}
            {(invalid || refusal.value) && <Notice tone="bad">{invalid || refusal.value}</Notice>}
          </>
        )}
        <footer>
          <Button onClick={close}>{outcome.value ? 'Done' : 'Close'}</Button>
          {!outcome.value && (
            <Button kind={isDestructive ? 'danger' : 'primary'} disabled={isBlocked}>
              {running.value ? 'Working…' : verbWith(props.verb, consent.value)}
            </Button>
          )}
        </footer>
      </form>
    </dialog>
  )
}

/** Opens an action without fields. `text` names its consequence. */
export function ask({ text, ...action }: ActionProps & { text: string }): void {
  openDialog(
    <Action {...action}>
      <p>{text}</p>
    </Action>,
  )
}
