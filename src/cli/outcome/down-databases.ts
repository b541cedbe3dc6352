/** A service whose database is down fails with an error that looks like its own. */
import { CliError } from '../../base/cli-error.ts'
import { isCovered } from '../../model/services/group-states.ts'
import { isTrouble, serviceText } from '../../model/services/state.ts'
import type { WireService } from '../../wire/services.ts'
import type { FndClient } from '../client.ts'
import { findApp, isDatabase, listFns } from '../objects.ts'
import { printable } from '../output/terminal-text.ts'
import type { Session } from '../session.ts'
import { listServices } from './service-states.ts'

/** Includes those that are stopped. Empty if the server cannot tell. */
async function listDownDatabases(client: FndClient, appName: string): Promise<WireService[]> {
  try {
    const app = await findApp(client, appName)
    const ids = (app ? await listFns(client, app.id) : []).filter(isDatabase).map(({ id }) => id)
    const states = ids.length === 0 ? [] : await listServices(client, ids)
    return states
      .filter(one => one.type === 'web' && (isTrouble(one) || one.state === 'stopped'))
      .filter(one => !isCovered(one, states))
  } catch (error) {
    if (error instanceof CliError) return []
    throw error
  }
}

function describe(database: WireService): string {
  return printable(`the database ${serviceText(database)}`)
}

/** For a deploy of the functions `names`, which may wait long for a database before it fails. */
export async function warnOfDownDatabases(
  { client, terminal }: Session,
  app: string,
  names: readonly string[],
): Promise<void> {
  for (const one of (await listDownDatabases(client, app)).filter(isTrouble))
    if (names.some(name => `${app}/${name}` !== one.function))
      terminal.note(`warning: ${describe(one)}`)
}

/** Puts the databases that are down before the failure of one of their clients. */
export async function withDownDatabases(client: FndClient, error: CliError): Promise<CliError> {
  const [app = ''] = error.failedFn?.split('/') ?? []
  const down = await listDownDatabases(client, app)
  const [first] = down
  if (first === undefined || down.some(one => one.function === error.failedFn)) return error
  const hints = [`begin with the database; ${first.hint ?? 'see: fnd status'}`, error.hint]
  return error.with({
    message: [...down.map(describe), error.message].join('\n'),
    hint: hints.filter(Boolean).join('\n  also: '),
  })
}
