/** `fnd stop` and `fnd start`. */
import { CliError } from '../../../base/cli-error.ts'
import { stopGroupsOf } from '../../../model/services/order.ts'
import { stoppedSetting } from '../../../model/services/stopped.ts'
import type { WireApp, WireFn } from '../../../wire/objects.ts'
import type { FndClient } from '../../client.ts'
import { yesOption } from '../../confirm.ts'
import { listFns, requireApp, requireFn } from '../../objects.ts'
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
    .expects('stopped')
    .run((session, target: string) => change(session, target, 'stop'))
}

export function addStart(program: CliCommand): void {
  program
    .command('start')
    .description('start an app, service or function that was stopped')
    .argument('<app[/fn]>', targetHelp)
    .showHelpAfterError('to start the server, run: fnd serve')
    .example('fnd start shop', 'returns when its services and workers run')
    .expects('running')
    .run((session, target: string) => change(session, target, 'start'))
}

async function change(session: Session, target: string, verb: 'stop' | 'start'): Promise<void> {
  const { app, fns } = await findTargets(session.client, target)
  const changeAll = async (some: readonly WireFn[]): Promise<void> => {
    for (const { id } of some)
      await session.client.request(`POST /fnd/v1/fns/:fn_id/${verb}`, { fn_id: id })
  }
  // Clients need their database from their start until they have finished their work.
  const groups = stopGroupsOf(fns)
  if (verb === 'start') await changeAll(groups.reverse().flat())
  else {
    const stopInOrder = async ([group = [], ...later]: readonly WireFn[][]): Promise<void> => {
      await changeAll(group)
      if (later.length === 0) return
      try {
        await session.checkServices()
      } finally {
        await stopInOrder(later)
      }
    }
    const fnIds = fns.map(({ id }) => id)
    await session.discards.confirmAhead(session.client, fnIds)
    await stopInOrder(groups)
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
