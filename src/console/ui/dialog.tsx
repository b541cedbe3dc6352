/** Every action is a dialog. It lives outside the views, so no refresh can close or reset it. */
import { signal, useSignal } from '@preact/signals'
import type { ComponentChildren, VNode } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { sentence } from '../lib/format.ts'
import { errorOf, mayRestartDatabases } from '../state/api.ts'
import { useCluster } from '../state/cluster.ts'
import { refresh } from '../state/query.ts'
import { Button, type Children, Command, Notice } from './basics.tsx'
import { Icon } from './icon.tsx'

const current = signal<VNode | undefined>(undefined)
const message = signal('')
let messageTimer: ReturnType<typeof setTimeout> | undefined

export function openDialog(dialog: VNode | undefined): void {
  current.value = dialog
}

function toast(text: string): void {
  message.value = text
  clearTimeout(messageTimer)
  messageTimer = setTimeout(() => {
    message.value = ''
  }, 6000)
}

export function Overlays() {
  return (
    <>
      {current.value}
      <div class="toasts" role="status">
        {message.value && (
          <div class="toast">
            <Icon name="ok" />
            {message.value}
          </div>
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
  worksWithoutQuorum?: boolean
  /** Resolves with a message, or with a result that stays in the dialog. */
  run: () => Promise<string | VNode>
}

function useAction(run: ActionProps['run'], close: () => void) {
  const isBusy = useSignal(false)
  const error = useSignal('')
  const result = useSignal<ComponentChildren>(undefined)
  /** The server's notes about the databases that the action would restart. */
  const restarts = useSignal<readonly string[]>([])
  const submit = async () => {
    if (isBusy.value) return
    isBusy.value = true
    error.value = ''
    mayRestartDatabases.value = restarts.value.length > 0
    try {
      const outcome = await run()
      if (typeof outcome === 'string') {
        close()
        toast(outcome)
      } else result.value = outcome
    } catch (cause) {
      const { status, code, message } = errorOf(cause)
      if (code === 'restarts-database') restarts.value = message.split('\n')
      else error.value = status === 0 ? `${message} The action may have been carried out.` : message
    }
    mayRestartDatabases.value = false
    isBusy.value = false
    refresh()
  }
  return {
    isBusy: isBusy.value,
    error: error.value,
    result: result.value,
    restarts: restarts.value,
    submit,
  }
}

export function Action(props: ActionProps) {
  const { title, command, invalid, children } = props
  const element = useRef<HTMLDialogElement>(null)
  const close = () => {
    // The close event comes late, when the next dialog may be open.
    if (element.current === null) return
    element.current.close()
    openDialog(undefined)
    // The button that opened it may be gone.
    if (!document.activeElement?.closest('.shell')) {
      document.querySelector('main')?.focus({ preventScroll: true })
    }
  }
  const { isBusy, error, result, restarts, submit } = useAction(props.run, close)
  const asksAgain = restarts.length > 0
  const verb = asksAgain ? `${props.verb} and restart` : props.verb
  const isDestructive = props.isDestructive || asksAgain
  const { hasQuorum } = useCluster()
  useLayoutEffect(() => {
    const dialog = element.current
    if (!dialog?.open) dialog?.showModal()
    // Enter must not confirm a destructive action by accident.
    const button = isDestructive || result ? 'footer button' : 'footer button[type=submit]'
    const fields = asksAgain ? '' : 'input:not([readonly]), textarea, select, '
    dialog?.querySelector<HTMLElement>(fields + button)?.focus()
  }, [result, asksAgain])
  const onSubmit = (event: Event) => {
    event.preventDefault()
    if (!invalid) void submit()
  }
  const onCancel = (event: Event) => {
    event.preventDefault()
    if (!isBusy) close()
  }
  return (
    <dialog ref={element} aria-labelledby="dialog-title" onCancel={onCancel} onClose={close}>
      <form onSubmit={onSubmit}>
        <h2 id="dialog-title">{title}</h2>
        {result ?? children}
        {!result && (
          <div class="field">
            <small>On the command line</small>
            <Command text={command} />
          </div>
        )}
        {!hasQuorum && !props.worksWithoutQuorum && (
          <Notice tone="warn">This needs a quorum, and the cluster has none.</Notice>
        )}
        {restarts.map(note => (
          <Notice key={note} tone="warn">
            {sentence(note.replace(/^note: /, ''))}
          </Notice>
        ))}
        {(invalid || error) && <Notice tone="bad">{invalid || error}</Notice>}
        <footer>
          <Button onClick={close} disabled={isBusy}>
            {result ? 'Done' : 'Close'}
          </Button>
          {!result && (
            <Button kind={isDestructive ? 'danger' : 'primary'} disabled={Boolean(invalid)}>
              {isBusy ? 'Working…' : verb}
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
