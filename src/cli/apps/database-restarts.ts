/** Says which databases a change of an app's variables restarts, and asks on a terminal. */
import { stoppedSetting } from '../../model/services/stopped.ts'
import type { WireApp, WireFn } from '../../wire/objects.ts'
import { confirmOnTerminal, isInteractive } from '../confirm.ts'
import { isDatabase, listFns } from '../objects.ts'
import type { Session } from '../session.ts'

/** New values by name. `undefined` removes a variable. */
export type ConfigChange = Readonly<Record<string, string | undefined>>

/** Any change of a secret replaces the instances, because its former value is unknown. */
export async function confirmSecretsChange(session: Session, app: WireApp): Promise<void> {
  await confirmRestarts(session, app, await runningDatabases(session, app), 'secrets')
}

/** A database that overrides the changed variables keeps running. */
export async function confirmConfigChange(
  session: Session,
  app: WireApp,
  change: ConfigChange,
  { isDry = false }: { readonly isDry?: boolean } = {},
): Promise<void> {
  const names = Object.keys(change).filter(name => change[name] !== app.config?.[name])
  if (names.length === 0) return
  const databases = (await runningDatabases(session, app)).filter(({ config }) =>
    names.some(name => config?.[name] === undefined),
  )
  await confirmRestarts(session, app, databases, 'config', isDry)
}

/** Converts config as the API takes it, where an empty value removes a variable. */
export function changeOf(
  config: Readonly<Record<string, string>>,
  empty: readonly string[] = [],
): ConfigChange {
  return Object.fromEntries([
    ...Object.entries(config).map(([name, value]) => [name, value || undefined]),
    ...empty.map(name => [name, '']),
  ])
}

async function runningDatabases({ client }: Session, app: WireApp): Promise<WireFn[]> {
  return (await listFns(client, app.id)).filter(
    fn => isDatabase(fn) && fn.annotations?.[stoppedSetting] === undefined,
  )
}

async function confirmRestarts(
  { terminal, flags }: Session,
  app: WireApp,
  databases: readonly WireFn[],
  kind: 'config' | 'secrets',
  isDry = false,
): Promise<void> {
  if (databases.length === 0) return
  const paths = databases.map(({ name }) => `${app.name}/${name}`).join(', ')
  const text =
    `note: this restarts the ${databases.length === 1 ? 'database' : 'databases'} ${paths}, ` +
    `because every service gets the app's ${kind}; to avoid that, set variables on a service`
  const asks = isInteractive(terminal) && !flags.yes && !flags.watch && !isDry
  if (asks) await confirmOnTerminal(terminal, text, 'restart')
  else terminal.note(text)
}
