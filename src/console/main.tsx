/** The console's entry point in the browser. */
import { render } from 'preact'
import { watchPage } from './state/page.ts'
import { identity, isStarting, startSession } from './state/session.ts'
import { Shell } from './views/shell.tsx'
import { SignIn } from './views/sign-in.tsx'

function Console() {
  if (identity.value !== undefined) return <Shell />
  return isStarting.value ? <p class="starting muted">Connecting…</p> : <SignIn />
}

watchPage()
void startSession()
render(<Console />, document.getElementById('root') as HTMLElement)
