import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import { filesSetting } from '../../../model/images/mounted-files.ts'
import { finishedMarker } from '../../../model/services/finished.ts'
import { roleOf } from '../../../model/services/order.ts'
import { areInOneGroup } from '../../../model/services/replica-groups.ts'
import { stoppedSetting } from '../../../model/services/stopped.ts'
import type { WireApp, WireFn } from '../../../wire/objects.ts'
import { changeAndFollow } from '../../changes.ts'
import { prepareAppCheck } from '../../checks/app-check.ts'
import { yesOption } from '../../consent/confirm.ts'
import { noWaitOption } from '../../flags/options.ts'
import { listFns } from '../../objects.ts'
import { inStartOrder } from '../../ordered-switch.ts'
import { checkServices, listServices } from '../../outcome/service-states.ts'
import { showStartsDuring } from '../../outcome/waiting-starts.ts'
import type { CliCommand, Session } from '../../session.ts'
import { withDeployLock } from '../lock.ts'
import { findAppOrFn } from './app-or-fn.ts'

interface RestartOptions {
  readonly stopFirst?: boolean
  readonly wait: boolean
}

/** What `--json` prints for each function. */
interface Restarted {
  readonly app: string
  readonly fn: string
  readonly fn_id: string
}

export function addRestart(program: CliCommand): void {
  program
    .command('restart')
    .description('replace instances and workers, without a pause')
    .argument('<app[/fn]>', 'a whole app, or one service or function as app/name')
    .option('--stop-first', 'stop the old instances at once; calls wait for the new ones')
    .addOption(noWaitOption())
    .option(...yesOption)
    .example('fnd restart shop', 'all its services, databases first; no job runs')
    .example('fnd restart shop/web', 'the old instances serve until the new ones are ready')
    .example('fnd restart shop/web --stop-first', 'for a service that cannot run twice at a time')
    .run(async (session, given: string, options: RestartOptions) => {
      const { app, fn } = await findAppOrFn(session, given, 'restart')
      if (fn === undefined) {
        const results = await withDeployLock(session, app.name, () =>
          showStartsDuring(session, app.name, restartApp(session, app, options)),
        )
        return session.print(results, () => results.map(one => describe(one, options)).join('\n'))
      }
      checkRestartable(`${app.name}/${fn.name}`, fn)
      const checkApp = await prepareAppCheck(session, app.id)
      const result = await restartFn(session, app, fn, options)
      await checkApp([], 'running')
      return session.print(result, () => describe(result, options))
    })
}

function checkRestartable(path: string, fn: WireFn): void {
  if (fn.annotations?.[stoppedSetting] !== undefined) {
    throw new CliError('failed', `${path} is stopped`, {
      hint: `start it with: fnd start ${shellWord(path)}`,
    })
  }
  if (roleOf(fn) === 'run-once')
    throw new CliError('failed', `${path} has run_once, so nothing of it is running`, {
      hint: 'to run it again, deploy it',
    })
}

/** A finished service is often a seed, whose rows another run would duplicate. */
function whyLeftOut(fn: WireFn): string | undefined {
  if (roleOf(fn) === 'run-once') return 'is a job, and runs only in a deploy'
  if (fn.annotations?.[stoppedSetting] !== undefined) return 'stays stopped'
  return fn.annotations?.[finishedMarker] === undefined ? undefined : 'stays finished'
}

async function restartApp(
  session: Session,
  app: WireApp,
  options: RestartOptions,
): Promise<Restarted[]> {
  const { client, terminal } = session
  const fns: WireFn[] = []
  for (const fn of inStartOrder(await listFns(client, app.id))) {
    const reason = whyLeftOut(fn)
    if (reason === undefined) fns.push(fn)
    else terminal.note(`${app.name}/${fn.name} ${reason}`)
  }
  if (fns.length === 0) throw new CliError('failed', `${app.name} has nothing to restart`)
  await session.discards.confirmAhead(
    client,
    fns.map(({ id }) => id),
    { isRestart: true },
  )
  const checkApp = await prepareAppCheck(session, app.id)
  const results: Restarted[] = []
  const all = [...fns]
  try {
    for (let [first] = fns; first !== undefined; [first] = fns) {
      const fn = await primaryLast(session, first, fns)
      fns.splice(fns.indexOf(fn), 1)
      const members = all.filter(one => areInOneGroup(one, fn))
      results.push(await restartFn(session, app, fn, options, members))
    }
    await checkApp([], 'running')
    return results
  } catch (error) {
    for (const result of results) terminal.note(describe(result, options))
    for (const { name } of fns) terminal.note(`${app.name}/${name} was not restarted`)
    throw error
  }
}

/** Returns `fn`, or, if `fn` is a primary, another member of its group while one is `left`. */
async function primaryLast(
  { client }: Session,
  fn: WireFn,
  left: readonly WireFn[],
): Promise<WireFn> {
  const other = left.find(one => one !== fn && areInOneGroup(one, fn))
  if (other === undefined) return fn
  return (await listServices(client, [fn.id])).some(one => one.is_primary) ? other : fn
}

/**
 * Given the `members` of the function's replica group, a member that was down and stays down causes
 * only a warning.
 */
async function restartFn(
  session: Session,
  app: WireApp,
  fn: WireFn,
  { stopFirst = false }: RestartOptions,
  members: readonly WireFn[] = [],
): Promise<Restarted> {
  const input = { fn_id: fn.id, body: { stop_first: stopFirst } }
  const { changed } = await changeAndFollow(session, 'POST /fnd/v1/fns/:fn_id/restart', input)
  await checkServices(session, [...changed, ...members.map(({ id }) => id)], 'running')
  // Under Compose, a restart reads edited files, because those are mounted from the project.
  if (fn.annotations?.[filesSetting] !== undefined)
    session.terminal.note(
      `${app.name}/${fn.name} keeps the mounted files of its last deploy; to send edited ones, deploy again`,
    )
  return { app: app.name, fn: fn.name, fn_id: fn.id }
}

function describe({ app, fn }: Restarted, { stopFirst, wait }: RestartOptions): string {
  const path = `${app}/${fn}`
  if (!stopFirst) return `${wait ? 'restarted' : 'restarting'} ${path}`
  return `stopped the old instances of ${path}; for the new ones, see: fnd fns show ${shellWord(path)}`
}
