import { InvalidArgumentError } from 'commander'
import { CliError } from '../../../base/cli-error.ts'
import { assert } from '../../../base/errors.ts'
import { shortImage } from '../../../base/format.ts'
import { shellWord } from '../../../base/shell-word.ts'
import { describeVersionChanges } from '../../../model/deploys/version-changes.ts'
import { isScheduleKey, schedulePrefix } from '../../../model/schedules/schedule.ts'
import { namedVolumesSetting } from '../../../model/volumes/volume-settings.ts'
import type { WireApp, WireFn } from '../../../wire/objects.ts'
import type { WireVersion } from '../../../wire/versions.ts'
import { printForAllOwners } from '../../apps/owners.ts'
import { changeAndFollow } from '../../changes.ts'
import { prepareAppCheckByName } from '../../checks/app-check.ts'
import { checkStillCurrent } from '../../checks/still-current.ts'
import { yesOption } from '../../consent/confirm.ts'
import { fnArgumentHelp, noWaitOption } from '../../flags/options.ts'
import { requireFn } from '../../objects.ts'
import { findRollout } from '../../outcome/rollouts.ts'
import type { ShownAnnotations } from '../../output/schedule-text.ts'
import { formatTable } from '../../output/table.ts'
import type { CliCommand, Session } from '../../session.ts'
import { DeployAttempts } from '../attempts.ts'
import { watchSyncedFiles } from '../report/synced-files.ts'
import { takeUnreportedFailure } from '../unreported-failure.ts'
import { confirmRollback, listReleases, overridesFailure, rollBackApp } from './app-history.ts'
import { findAppOrFn } from './app-or-fn.ts'

const targetHelp = 'a whole app, or one service or function as app/name'

type Shares = Readonly<Record<number, number>>

interface History {
  readonly path: string
  readonly fnId: string
  readonly annotations: ShownAnnotations
  readonly versions: readonly WireVersion[]
}

export function addVersions(program: CliCommand): void {
  program
    .command('versions')
    .description('list the releases of an app, or the versions of a service or function')
    .argument('[app[/fn]]', `${targetHelp} (default: all versions)`)
    .example('fnd versions shop', 'who changed what, newest first')
    .example('fnd versions shop/pay', 'each version with its URL')
    .run(async (session, path: string | undefined) => {
      if (path === undefined) return listAll(session)
      const { app, fn } = await findAppOrFn(session, path, 'versions')
      if (fn === undefined) return listReleases(session, app)
      const { versions, fnId } = await historyOf(session, { app, fn })
      await session.print(versions, () => formatTable(heading, versions.map(rowOf)))
      await noteServingVersion(session, fnId)
    })
  program
    .command('rollback')
    .description('take an app back to an earlier release, or roll back one service or function')
    .argument('<app[/fn]>', targetHelp)
    .argument(
      '[version]',
      'version or code hash (default: the last one that served)',
      versionOrCode,
    )
    .option(
      '--to <release>',
      'the release of the app (default: the last one that served before)',
      releaseNumber,
    )
    .addOption(noWaitOption())
    .option(...yesOption)
    .example('fnd rollback shop', 'undo the last deploy or change; data stays as it is')
    .example('fnd rollback shop --to 7', 'go to release 7; safe to repeat')
    .example('fnd rollback shop/pay', 'only this one, with its config and limits')
    .example('fnd rollback shop/pay v3', 'roll back to version 3')
    .run(
      async (
        session,
        path: string,
        given: number | string | undefined,
        { to }: { to?: number },
      ) => {
        if (to !== undefined && (given !== undefined || /\/./.test(path)))
          throw new CliError('usage', '--to names a release of a whole app', {
            hint: 'write either fnd rollback APP --to N, or fnd rollback APP/NAME VERSION',
          })
        const name = to === undefined ? path : path.replace(/\/?$/, '/')
        const { app, fn } = await findAppOrFn(session, name, 'rollback')
        if (takeUnreportedFailure(session) && (given ?? to) === undefined)
          await new DeployAttempts(session, {}).begin(app.name)
        if (fn === undefined && given === undefined) return rollBackApp(session, app, to)
        if (fn === undefined)
          throw new CliError('usage', `a version belongs to one service: write ${app.name}/NAME`, {
            hint: `for a release of the app: fnd rollback ${shellWord(path)} --to ${typeof given === 'number' ? given : 'N'}`,
          })
        const history = await historyOf(session, { app, fn })
        if (given === undefined && (await stopsAtAttempt(session, history))) return
        const version = typeof given === 'string' ? newestWith(history, given) : given
        await setShares(session, history, { [version ?? rollbackTarget(history)]: 100 }, 'running')
      },
    )
  program
    .command('traffic')
    .description('show or set how calls are split between versions')
    .argument('<app/fn>', fnArgumentHelp)
    .argument('[version=percent...]', 'shares to set; the current version gets the rest', share)
    .addOption(noWaitOption())
    .option(...yesOption)
    .example('fnd traffic shop/pay v7=10%', 'send one call in ten to v7')
    .example('fnd traffic shop/pay v7=100%', 'make it the current version')
    .run(async (session, path: string, shares: Shares) => {
      const history = await historyOf(session, await requireFn(session.client, path))
      if (Object.keys(shares).length > 0) await setShares(session, history, shares, 'stored')
      else await printShares(session, history)
      await noteServingVersion(session, history.fnId)
    })
}

function versionNumber(text: string): number {
  if (/^v?[1-9]\d{0,8}$/i.test(text)) return Number(text.replace(/^v/i, ''))
  throw new InvalidArgumentError('Expected a version such as v7.')
}

function releaseNumber(text: string): number {
  if (/^\d{1,9}$/.test(text)) return Number(text)
  throw new InvalidArgumentError('Expected the number of a release, as fnd versions lists it.')
}

/** Accepts a version, or a code hash as `fnd versions` or `fnd fns list` print it. */
function versionOrCode(text: string): number | string {
  return /^(?:bundle:sha256-)?([0-9a-f]{12,64})$/.exec(text)?.[1] ?? versionNumber(text)
}

function newestWith({ path, versions }: History, hash: string): number {
  const found = versions.find(one => one.image.startsWith(`bundle:sha256-${hash}`))
  if (found !== undefined) return found.version
  throw new CliError('not-found', `${path} has no version with the code ${hash}`, {
    hint: `see: fnd versions ${shellWord(path)}`,
  })
}

export function percentage(text: string): number {
  if (/^(\d\d?|100)%?$/.test(text)) return Number.parseInt(text, 10)
  throw new InvalidArgumentError('Expected a whole percentage from 0% to 100%.')
}

function share(text: string, before: Shares = {}): Shares {
  const at = text.indexOf('=')
  if (at < 0) throw new InvalidArgumentError('Expected a share such as v7=10%.')
  const version = versionNumber(text.slice(0, at))
  if (version in before) throw new InvalidArgumentError(`v${version} is named twice.`)
  return { ...before, [version]: percentage(text.slice(at + 1)) }
}

async function historyOf(
  { client }: Session,
  { app, fn }: { app: WireApp; fn: WireFn },
): Promise<History> {
  const path = `${app.name}/${fn.name}`
  const response = await client.request('GET /fnd/v1/fns/:fn_id/versions', { fn_id: fn.id })
  return { path, fnId: fn.id, annotations: fn.annotations ?? {}, versions: response.items }
}

/** After a deploy that failed without changing the function, a rollback would undo a good one. */
async function stopsAtAttempt(
  session: Session,
  { path, fnId, versions }: History,
): Promise<boolean> {
  const { attempt } = await session.client.request('DELETE /fnd/v1/fns/:fn_id/deploy-attempt', {
    fn_id: fnId,
  })
  if (attempt === null || attempt.changed) return false
  if (await overridesFailure(session, path, attempt)) return false
  await session.print(
    versions.filter(one => one.percent > 0),
    () => `${path} was not changed`,
  )
  return true
}

function rollbackTarget({ path, versions }: History): number {
  const current = versions.find(one => one.current)
  assert(current !== undefined, 'a function has a current version')
  const hasCanary = versions.some(one => one.version > current.version && one.percent > 0)
  const target = hasCanary ? current.version : current.previous
  if (target !== null) return target
  throw new CliError('failed', `${path} had no version before v${current.version}`, {
    hint: `see: fnd versions ${shellWord(path)}`,
  })
}

async function setShares(
  session: Session,
  history: History,
  shares: Shares,
  expectation: 'running' | 'stored',
): Promise<void> {
  const kept = history.versions.map(one => `v${one.version}`)
  const unknown = Object.keys(shares).find(version => !kept.includes(`v${version}`))
  if (unknown !== undefined) {
    const wasDropped = history.versions.some(one => one.version > Number(unknown))
    const reason = wasDropped ? ', because it is too old to be kept' : ''
    throw new CliError('not-found', `${history.path} has no version v${unknown}${reason}`, {
      hint: `there are: ${kept.join(', ')}`,
    })
  }
  const target = history.versions.find(one => shares[one.version] === 100)
  if (target !== undefined) noteChanges(session, history, target)
  if (target?.warning !== undefined) await confirmRollback(session, [target.warning])
  const [appName = ''] = history.path.split('/')
  const hasVolumes = namedVolumesSetting in history.annotations
  await using _ = hasVolumes ? await watchSyncedFiles(session, appName) : undefined
  const checkApp = await prepareAppCheckByName(session, appName)
  const input = { fn_id: history.fnId, body: { shares } }
  const { result, changed } = await changeAndFollow(
    session,
    'PUT /fnd/v1/fns/:fn_id/traffic',
    input,
  )
  if (target !== undefined) await checkStillCurrent(session.client, history, target.version)
  await noteUndoneSchedules(session, history)
  await checkApp(changed, expectation)
  await printShares(session, { ...history, versions: result.items })
}

function noteChanges({ terminal }: Session, { versions }: History, target: WireVersion): void {
  const current = versions.find(one => one.current) ?? target
  for (const change of describeVersionChanges(current, target)) {
    terminal.note(`with v${target.version}, ${change}`)
  }
}

/** The server undoes the schedules of a deploy that never served. */
async function noteUndoneSchedules(
  { client, terminal }: Session,
  { fnId, annotations }: History,
): Promise<void> {
  const keys = Object.keys(annotations).filter(isScheduleKey)
  if (keys.length === 0) return
  const { annotations: now = {} } = await client.request('GET /v2/fns/:fn_id', { fn_id: fnId })
  for (const key of keys.filter(one => !Bun.deepEquals(annotations[one], now[one]))) {
    const result = key in now ? 'is as before' : 'is removed'
    terminal.note(
      `the schedule ${key.slice(schedulePrefix.length)} ${result}, because its deploy never served`,
    )
  }
}

/** The printed shares are the stored ones, which do not apply after a failed rollout. */
async function noteServingVersion({ client, terminal }: Session, fnId: string): Promise<void> {
  const { serving_version: version, state } = (await findRollout(client, fnId)) ?? {}
  if (state === 'failed' && version !== undefined)
    terminal.note(`v${version} still serves, because the rollout of the current version has failed`)
}

function printShares(session: Session, { path, versions }: History): Promise<void> {
  const called = versions.filter(one => one.percent > 0)
  const shares = called.map(one => `${one.percent}% to v${one.version}`)
  return session.print(called, () => `calls of ${path}: ${shares.join(', ')}`)
}

function listAll(session: Session): Promise<void> {
  const ofFn = async (id: string) =>
    (await session.client.request('GET /fnd/v1/fns/:fn_id/versions', { fn_id: id })).items
  return printForAllOwners(session, {
    heading,
    empty: 'no versions',
    itemsOf: ({ fn }) => (fn ? ofFn(fn.id) : []),
    rowOf,
  })
}

const heading = ['VERSION', 'TRAFFIC', 'DEPLOYED', 'AUTHOR', 'COMMIT', 'CODE', 'ADDRESS']

function rowOf(one: WireVersion): string[] {
  return [
    `v${one.version}${one.current ? ' (current)' : ''}`,
    `${one.percent}%`,
    one.created_at.replace(/\.\d+/, ''),
    one.author ?? '-',
    one.commit?.replace(/^(.{7})[\da-f]*/, '$1') ?? '-',
    shortImage(one.image),
    one.url ?? one.invoke_url,
  ]
}
