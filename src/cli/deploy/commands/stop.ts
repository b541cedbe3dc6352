/** `fnd stop` and `fnd start`. */

import { CliError } from '../../../base/cli-error.ts'
import { finishedMarker } from '../../../model/services/finished.ts'
import { dependenciesOf } from '../../../model/services/order.ts'
import { stoppedSetting } from '../../../model/services/stopped.ts'
import type { WireApp, WireFn } from '../../../wire/objects.ts'
import { prepareAppCheck } from '../../checks/app-check.ts'
import type { FndClient } from '../../client.ts'
import { yesOption } from '../../consent/confirm.ts'
import { explainGroup, listFns, requireApp, requireFn } from '../../objects.ts'
import { startInOrder, stopInOrder } from '../../ordered-switch.ts'
import { showStartsDuring } from '../../outcome/waiting-starts.ts'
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
    .description('start an app, service or function that was stopped or has finished')
    .argument('<app[/fn]>', targetHelp)
    .showHelpAfterError('to start the server, run: fnd serve')
    .example('fnd start shop', 'returns when its services and workers run')
    .run((session, target: string) => change(session, target, 'start'))
}

async function change(session: Session, target: string, verb: 'stop' | 'start'): Promise<void> {
  const { app, fns } = await findTargets(session.client, target)
  if (verb === 'start') {
    await warnOfStoppedDependencies(session, app, fns)
    const checkApp = await prepareAppCheck(session, app.id)
    const starting = startInOrder(session, fns).then(ids =>
      checkApp(ids, 'running', { waitsForMembers: true, warnsOfErrors: true }),
    )
    await showStartsDuring(session, app.name, starting)
  } else {
    await session.discards.confirmAhead(
      session.client,
      fns.map(({ id }) => id),
      { isRestart: true },
    )
    await stopInOrder(session, fns)
  }
  const results = fns.map(fn => ({
    app: app.name,
    fn: fn.name,
    fn_id: fn.id,
    was_stopped: fn.annotations?.[stoppedSetting] !== undefined,
  }))
  const lines = results.map(({ fn, was_stopped }, at) => {
    const path = `${app.name}/${fn}`
    const wasOff = was_stopped || fns[at]?.annotations?.[finishedMarker] !== undefined
    if (verb === 'start') return wasOff ? `started ${path}` : `${path} was not stopped`
    return was_stopped ? `${path} was already stopped` : `stopped ${path}`
  })
  await session.print(results, () => lines.join('\n'))
}

async function warnOfStoppedDependencies(
  { client, terminal }: Session,
  app: WireApp,
  fns: readonly WireFn[],
): Promise<void> {
  const others = fns.flatMap(dependenciesOf).filter(name => !fns.some(fn => fn.name === name))
  for (const { name, annotations } of others.length > 0 ? await listFns(client, app.id) : []) {
    if (!others.includes(name) || annotations?.[stoppedSetting] === undefined) continue
    terminal.note(
      `warning: it depends on ${name}, which stays stopped; start all with: fnd start ${app.name}`,
    )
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
  const app = await requireApp(client, target).catch(explainGroup(client, target))
  const fns = await listFns(client, app.id)
  if (fns.length === 0) throw new CliError('not-found', `the app ${app.name} is empty`)
  return { app, fns }
}
