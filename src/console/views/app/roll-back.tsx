/** Takes a whole app back to one of its releases, after showing what that changes. */
import type { VNode } from 'preact'
import { describeRollbackChange } from '../../../model/releases/text.ts'
import type { WireApp } from '../../../wire/objects.ts'
import { commands } from '../../lib/commands.ts'
import { noticeText } from '../../lib/format.ts'
import { api } from '../../state/api.ts'
import type { Attempt } from '../../state/attempt.ts'
import { useQuery } from '../../state/query.ts'
import { Notice } from '../../ui/basics.tsx'
import { Action } from '../../ui/dialog.tsx'

const route = 'POST /fnd/v1/apps/:app_id/rollback'

export function RollBack({ app, to }: { app: WireApp; to: number }): VNode {
  const dryRun = api(route, { app_id: app.id, body: { to, dry_run: true } })
  const { data: plan, error } = useQuery(dryRun, { everyMs: 600_000 })
  const run = async (attempt: Attempt): Promise<string> => {
    // With `deploy`, the server refuses if the app has changed since the plan.
    const body = { to, deploy: plan?.deploy.number ?? 0 }
    const { changes } = await attempt.change(route, { app_id: app.id, body }, 'running')
    return changes.some(({ action }) => action !== 'keep')
      ? `Rolled back ${app.name} to release ${to}`
      : `${app.name} is already at release ${to}`
  }
  return (
    <Action
      title={`Roll ${app.name} back to release ${to}?`}
      verb="Roll back"
      command={commands.rollBackApp(app.name, to)}
      isDestructive
      isLoading={plan === undefined}
      invalid={error?.message}
      run={run}
    >
      <p>
        The app gets the code, config and settings of that release. No job runs, and data stays as
        it is; <code>fnd volumes restore</code> takes volumes back.
      </p>
      {plan === undefined && !error && <p class="muted">Finding out what changes…</p>}
      {plan?.changes.length === 0 && <p>Nothing differs from that release.</p>}
      <ul>
        {plan?.changes.map(describeRollbackChange).map(text => (
          <li key={text}>{text}</li>
        ))}
      </ul>
      {plan?.warnings.map(text => (
        <Notice key={text} tone="warn">
          {noticeText(text)}
        </Notice>
      ))}
    </Action>
  )
}
