/** `fnd stop` and `fnd start`. */

import { CliError } from '../../../base/cli-error.ts'
import { stopGroupsOf } from '../../../model/services/order.ts'
import { stoppedSetting } from '../../../model/services/stopped.ts'
import type { WireApp, WireFn } from '../../../wire/objects.ts'
import { switchFns } from '../../changes.ts'
import type { FndClient } from '../../client.ts'
import { yesOption } from '../../confirm.ts'
import { listFns, requireApp, requireFn } from '../../objects.ts'
import { checkServices } from '../../service-states.ts'
import type { CliCommand, Session } from '../../session.ts'

const targetHelp = 'a whole app, or one service or function as app/name'

export function addStop(program: CliCommand): void {
  program
    .command('stop')
    .description('turn off an app, service or function, and keep its volume and settings')
    .argument('<app[/fn]>', targetHelp)
    .option(...yesOption)
    .example('fnd stop shop', 'visitors get 503, queued calls wait, and workers end')
    .example('fnd stop shop/admin', 'only one of its services')
    .run((session, target: string) => change(session, target, 'stop'))
}

export function addStart(program: CliCommand): void {
  program
    .command('start')
    .description('start an app, service or function that was stopped')
    .argument('<app[/fn]>', targetHelp)
    .showHelpAfterError('to start the server, run: fnd serve')
    .example('fnd start shop', 'returns when its services and workers run')
    .run((session, target: string) => change(session, target, 'start'))
}

async function change(session: Session, target: string, verb: 'stop' | 'start'): Promise<void> {
  const { app, fns } = await findTargets(session.client, target)
  // Clients need their database from their start until they have finished their work.
  const groups = stopGroupsOf(fns).map(group => group.map(({ id }) => id))
  if (verb === 'start') {
    const started = await switchFns(session, 'start', groups.reverse().flat())
    await checkServices(session, started, 'running')
  } else {
    await session.discards.confirmAhead(session.client, groups.flat())
    await stopInOrder(session, groups)
  }
  const results = fns.map(fn => ({
    app: app.name,
    fn: fn.name,
    fn_id: fn.id,
    was_stopped: fn.annotations?.[stoppedSetting] !== undefined,
  }))
  const lines = results.map(({ fn, was_stopped }) => {
    const path = `${app.name}/${fn}`
    if (verb === 'start') return was_stopped ? `started ${path}` : `${path} was not stopped`
    return was_stopped ? `${path} was already stopped` : `stopped ${path}`
  })
  await session.print(results, () => lines.join('\n'))
}

/** A group that does not stop fails the command, but the later ones are stopped all the same. */
async function stopInOrder(
  session: Session,
  [fnIds, ...later]: readonly string[][],
): Promise<void> {
  if (fnIds === undefined) return
  const stopped = await switchFns(session, 'stop', fnIds)
  try {
    await checkServices(session, stopped, 'stopped')
  } finally {
    await stopInOrder(session, later)
  }
}

async function findTargets(
  client: FndClient,
  target: string,
): Promise<{ app: WireApp; fns: readonly WireFn[] }> {
  if (target.includes('/')) {
    const { app, fn } = await requireFn(client, target)
    return { app, fns: [fn] }
  }
  const app = await requireApp(client, target)
  const fns = await listFns(client, app.id)
  if (fns.length === 0) throw new CliError('not-found', `the app ${app.name} is empty`)
  return { app, fns }
}
