/** What a deploy says about the secrets of its functions. */
import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import { listPendingSecrets } from '../../apps/secret-owners.ts'
import { type Existing, listSecrets } from '../../objects.ts'
import type { Session } from '../../session.ts'
import type { Target, UploadedFn } from '../types.ts'

export function ownSecretCommand(app: string, name: string): string {
  return `fnd secrets set ${shellWord(`${app}/${name}`)} NAME`
}

/** Returns advice that works even if the deploy has stored nothing. */
export function secretAdviceFor(target: Target, name: string, { app, fn }: Existing): string {
  const own = ownSecretCommand(target.app.name, name)
  if (fn !== undefined) return own
  if (target.isNamedByFiles) return `${own}, in the project's directory`
  const ofApp = `fnd secrets set ${target.app.name} NAME`
  return app === undefined ? `fnd apps create ${target.app.name} && ${ofApp}` : ofApp
}

/** Warns of config that has no effect, because a secret of the same name takes precedence. */
export async function warnOfHiddenValues(
  session: Session,
  { app }: Target,
  fns: readonly UploadedFn[],
): Promise<void> {
  const appId = fns[0]?.appId
  const namesOf = ({ fields }: UploadedFn) => Object.keys({ ...app.config, ...fields.config })
  const setting = fns.filter(fn => namesOf(fn).length > 0)
  if (appId === undefined || setting.length === 0) return
  const { client, terminal } = session
  const warn = (owner: string, secrets: readonly { name: string }[], names: readonly string[]) => {
    for (const { name } of secrets.filter(one => names.includes(one.name))) {
      terminal.note(
        `warning: the secret ${name} of ${owner} hides the value that this deploy gives it; ` +
          `to change the secret: fnd secrets set ${shellWord(owner)} ${name}`,
      )
    }
  }
  try {
    warn(app.name, await listSecrets(client, { app_id: appId }), setting.flatMap(namesOf))
    const isAnyNew = setting.some(fn => fn.storedId === undefined)
    const pending = isAnyNew ? await listPendingSecrets(client, appId) : []
    for (const fn of setting) {
      const own = fn.storedId
        ? await listSecrets(client, { fn_id: fn.storedId })
        : pending.filter(one => one.function === fn.name)
      warn(`${app.name}/${fn.name}`, own, namesOf(fn))
    }
  } catch (error) {
    // The deploy itself reports the failure.
    if (!(error instanceof CliError)) throw error
  }
}
