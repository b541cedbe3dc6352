import { useSignal } from '@preact/signals'
import { problem, signIn } from '../state/session.ts'
import { Button, Command, Notice } from '../ui/basics.tsx'
import { Field } from '../ui/fields.tsx'
import { Logo } from '../ui/icon.tsx'

export function SignIn() {
  const text = useSignal('')
  const isBusy = useSignal(false)
  const submit = async (event: Event) => {
    event.preventDefault()
    isBusy.value = true
    await signIn(text.value.trim())
    isBusy.value = false
  }
  return (
    <main class="sign-in">
      <Logo />
      <h1>Sign in to fnd</h1>
      <form class="card form" onSubmit={event => void submit(event)}>
        {problem.value && <Notice tone="bad">{problem.value}</Notice>}
        <div class="field">
          <span>Run this to open a browser that is signed in</span>
          <Command text="fnd console" />
        </div>
        <p class="divider">or</p>
        <Field
          label="Token"
          value={text}
          hint="An access token, or admin.token of the data directory."
          isSecret
          required
        />
        <Button kind="primary">{isBusy.value ? 'Signing in…' : 'Sign in'}</Button>
      </form>
    </main>
  )
}
