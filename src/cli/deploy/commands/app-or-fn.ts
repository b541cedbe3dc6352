/** Resolves the argument of a command that takes an app or a function. */

import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import type { WireApp, WireFn } from '../../../wire/objects.ts'
import { findBareFn, listApps, listFns, requireApp, requireFn } from '../../objects.ts'
import type { Session } from '../../session.ts'

/** A bare name that identifies a function means the function. `shop/` always means the app. */
export async function findAppOrFn(
  { client, terminal }: Session,
  given: string,
  command: string,
): Promise<{ app: WireApp; fn?: WireFn }> {
  if (/^[^/]+\/$/.test(given)) return { app: await requireApp(client, given.slice(0, -1)) }
  // A token for one app may list the apps, but not ask for another one by name.
  const apps = given.includes('/') ? [] : await listApps(client)
  const app = apps.find(({ name }) => name === given)
  if (app === undefined) return requireFn(client, given)
  const bare = await findBareFn(client, given).catch(error => {
    // Several apps have a function of this name, so it identifies none.
    if (error instanceof CliError && error.reason === 'usage') return undefined
    throw error
  })
  if (bare === undefined) return { app }
  if ((await listFns(client, app.id)).some(({ id }) => id !== bare.fn.id)) {
    const forApp = `fnd ${command} ${shellWord(`${given}/`)}`
    terminal.note(`${given} means ${bare.app.name}/${given}; for the whole app: ${forApp}`)
  }
  return bare
}
