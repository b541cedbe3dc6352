/**
 * Decides whether data can be the reason for which a rollback has failed. A restore discards every
 * write since its snapshots, so it must not be advised for a failure that it cannot repair.
 */
import { CliError } from '../../base/cli-error.ts'
import {
  allServersOf,
  dependenciesOf,
  refersTo,
  serverGraphOf,
} from '../../model/services/order.ts'
import { layoutSetting } from '../../model/volumes/volume-settings.ts'
import type { WireApp, WireFn } from '../../wire/objects.ts'
import { fetchKind } from '../fn-kinds.ts'
import { listFns, volumePathsOf } from '../objects.ts'
import type { Session } from '../session.ts'

/** The reasons which show that the program has run, and has then ended, hung or refused. */
const programFailures = [
  /\bexit code [1-9]|\bSIG(?:ABRT|SEGV)/,
  /responds? (?:with|to GET)|got status|no HTTP response/,
  /did not (?:pass|listen)|was not ready/,
]

/** Returns a sentence for the user if restoring the app's volumes may help. */
export async function adviseOnRestore(
  { client }: Session,
  app: WireApp,
  error: unknown,
): Promise<string | undefined> {
  if (!(error instanceof CliError) || !hasProgramFailed(error.message)) return undefined
  try {
    const fns = await listFns(client, app.id)
    const failed = fns.find(({ name }) => `${app.name}/${name}` === error.failedFn)
    if (failed === undefined) return undefined
    const isService = (await fetchKind(client, failed))?.isService === true
    if (!mayUseVolumes(app, fns, failed, isService)) return undefined
  } catch (cause) {
    if (cause instanceof CliError) return undefined
    throw cause
  }
  return (
    `if ${error.failedFn} fails on data that the newer code has changed, the restore of the ` +
    'volumes completes it, but discards every write since'
  )
}

/** The later lines of a message are the program's output, or other failures. */
export function hasProgramFailed(message: string): boolean {
  const [first = ''] = message.split('\n')
  return programFailures.some(pattern => pattern.test(first))
}

/**
 * A web service may have its database's address in a secret, so any database of its app counts. A
 * function rarely reads data while it starts, so only a database that it names counts.
 */
export function mayUseVolumes(
  app: Pick<WireApp, 'config'>,
  fns: readonly WireFn[],
  failed: WireFn,
  isService: boolean,
): boolean {
  const own = { ...failed, config: { ...app.config, ...failed.config } }
  const graph = serverGraphOf([own, ...fns.filter(fn => fn !== failed)], 'stop')
  const isNamed = (fn: WireFn): boolean =>
    dependenciesOf(own).includes(fn.name) || refersTo(own, fn)
  const servers = [...allServersOf<WireFn>(graph, own)].filter(fn => isService || isNamed(fn))
  return [own, ...servers].some(
    ({ annotations }) => volumePathsOf(annotations).length > 0 || annotations?.[layoutSetting],
  )
}
