/** What `fnd status` says about the restore of one app. */

import { restoringSetting } from '../../model/settings/settings.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { Reads } from '../../store/state/state.ts'

/** Expected, because one app must not stop a script that restarts the nodes. */
export function restoringWarnings(state: Pick<Reads, 'appsMarkedWith'>): Warning[] {
  return state.appsMarkedWith(restoringSetting).map(name => ({
    subject: name,
    code: 'app-restoring',
    message: `the app ${name} is stopped, because its restore is running or did not finish`,
    hint: `wait for fnd restore --app, or run it again if it has ended`,
    expected: true,
  }))
}
