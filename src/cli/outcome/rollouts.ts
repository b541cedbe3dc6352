/** Follows the rollouts that a change has started, until the new instances serve. */

import { CliError } from '../../base/cli-error.ts'
import { shellWord } from '../../base/shell-word.ts'
import { commandWaitText } from '../../model/deploys/rollout-text.ts'
import { brokenRootHintFor } from '../../model/services/start-failure.ts'
import type { RolloutList, RolloutStatus, RootError } from '../../wire/versions.ts'
import { type Follower, type FollowingClient, sleep } from '../checks/follower.ts'
import { outlastOutage } from '../checks/outage.ts'
import { reportOf, rootWarning, runOnceHint } from '../output/start-text.ts'

/** The rollouts that one change has started. */
export interface StartedRollouts {
  /** The path that lists them. */
  readonly path: string
  /** Undefined if the change itself has started none. */
  readonly id: string | undefined
  /** When the change was sent, by `performance.now()`. */
  readonly sentMs: number
  /** A later step of the same command may repair the app's earlier failures. */
  readonly isPartial?: boolean
  /** Set if the change is to one function. Its path may still list the whole app. */
  readonly fnId?: string | undefined
  /** The functions whose rollouts an earlier change has started, and on which this one depends. */
  readonly earlierFnIds?: readonly string[] | undefined
}

/** What a stored change has set off. */
export interface Change {
  /** The ids of the services whose states show its result. */
  readonly changed: readonly string[]
  readonly rollouts: StartedRollouts | undefined
}

/** Reads the headers of the response to a change that was sent at `sentMs` with this input. */
export function readChange(headers: Headers, input: object, sentMs: number): Change {
  const path = headers.get('fnd-rollout-path')
  const id = headers.get('fnd-rollout-id') ?? undefined
  const fnId = 'fn_id' in input ? String(input.fn_id) : undefined
  const earlierFnIds = headers.get('fnd-rollout-earlier-fns')?.split(',')
  return {
    changed: headers.get('fnd-changed-fns')?.split(',') ?? [],
    rollouts: path?.startsWith('/fnd/v1/') ? { path, id, sentMs, fnId, earlierFnIds } : undefined,
  }
}

interface FailedRollout extends RolloutStatus {
  readonly isSuperseded: boolean
}

export interface EndedRollouts {
  readonly failed: readonly FailedRollout[]
  /** The 5xx responses of instances that have started since the change. */
  readonly rootErrors: readonly RootError[]
}

const pollMsMax = 250
/** A rollout that is done sooner shows no progress. */
const quietMs = 500
/** How long after a failed start the leader may take to decide what becomes of its rollout. */
const decisionMsMax = 5000

/**
 * Throws `CliError` if a rollout fails. The command has already warned that the functions in
 * `warnedFnIds` respond with 5xx.
 */
export async function followRollouts(
  session: Follower,
  started: StartedRollouts | undefined,
  warnedFnIds: readonly string[] = [],
): Promise<void> {
  const { terminal, flags } = session
  if (started === undefined) return
  if (flags.wait === false)
    return terminal.note('the rollout goes on; fnd status warns if it fails')
  const { failed, rootErrors } = await waitForRollouts(session, started)
  const warnings = rootErrors
    .filter(one => !warnedFnIds.includes(one.fn_id))
    .map(({ app, fn, status }) => rootWarning(`${app}/${fn}`, status))
  // Several nodes may report the same.
  for (const warning of new Set(warnings)) terminal.note(warning)
  throwIfFailed(failed.filter(one => failsChange(one, started)))
}

/** The list of an app also has the rollouts that have failed after other changes. */
function failsChange(rollout: FailedRollout, started: StartedRollouts): boolean {
  const { id, isPartial, fnId, earlierFnIds = [] } = started
  if (rollout.isSuperseded || rollout.id === id) return true
  if (isPartial) return false
  // A service that an earlier change is restarting may fail on the files that this one has set.
  return fnId === undefined || rollout.fn_id === fnId || earlierFnIds.includes(rollout.fn_id)
}

/** Shows the progress until the rollouts have ended. */
export async function waitForRollouts(
  { client, terminal, flags }: Follower,
  { path, id, sentMs }: StartedRollouts,
): Promise<EndedRollouts> {
  const startedMs = performance.now()
  const shown = new Set<string>()
  /** The functions that this change has rolled out. An app's list also has those of others. */
  const own = new Set<string>()
  const isSuperseded = (one: RolloutStatus) =>
    own.has(one.fn_id) && typeof one.id === 'string' && one.id !== id
  let items: readonly RolloutStatus[] = []
  using _ = terminal.interrupts?.explain(() => interruptionOf(items))
  for (;;) {
    const list = await poll(client, path)
    items = list.items
    for (const one of items) if (id !== undefined && one.id === id) own.add(one.fn_id)
    // Without a trial start, a first instance may be one that never listens.
    const open = items.filter(
      ({ state }) => state === 'running' || (state === 'warming' && flags.check !== false),
    )
    const passedMs = performance.now() - startedMs
    const lines = open.flatMap(one => (one.has_pause || passedMs >= quietMs ? progressOf(one) : []))
    lines.push(...items.filter(isSuperseded).map(supersededNote))
    for (const line of lines) if (!shown.has(line)) terminal.note(line)
    for (const line of lines) shown.add(line)
    if (open.length === 0) {
      const failed = items.filter(one => one.failure !== undefined)
      return {
        failed: failed.map(one => ({ ...one, isSuperseded: isSuperseded(one) })),
        rootErrors: (list.root_errors ?? []).filter(
          one => one.age_ms <= performance.now() - sentMs,
        ),
      }
    }
    await sleep(Math.min(pollMsMax, 20 + passedMs / 10))
  }
}

/**
 * The function's running or failed rollout, for a remark beside another result. Undefined also if
 * the server cannot say, because that must not hide the result.
 */
export async function findRollout(
  client: FollowingClient,
  fn_id: string,
): Promise<RolloutStatus | undefined> {
  try {
    const { items } = await client.request('GET /fnd/v1/fns/:fn_id/rollouts', { fn_id })
    return items.find(({ state }) => state !== 'warming')
  } catch (error) {
    if (error instanceof CliError) return undefined
    throw error
  }
}

/** For a start that may have failed in a rollout which this client has not followed. */
export async function withRolloutFailure(
  client: FollowingClient,
  fnId: string,
  error: CliError,
): Promise<CliError> {
  const untilMs = performance.now() + decisionMsMax
  let rollout = await findRollout(client, fnId)
  while (rollout?.state === 'running' && performance.now() < untilMs) {
    await sleep(pollMsMax)
    rollout = await findRollout(client, fnId)
  }
  if (rollout?.state !== 'failed') return error
  const kept = `${rollout.app}/${rollout.fn} keeps running as before`
  return error.with({
    message: [error.message, kept, ...volumeNotes([rollout])].join('\n'),
    hint: [error.hint, ...rollbackHints([rollout])].filter(Boolean).join('; ') || undefined,
  })
}

function rollbackHints(failed: readonly RolloutStatus[]): string[] {
  const commands = failed.flatMap(one => rollbackCommand(one) ?? [])
  return commands.length === 0
    ? []
    : [`to return to the version that runs: ${commands.join(' && ')}`]
}

function volumeNotes(failed: readonly RolloutStatus[]): string[] {
  return failed
    .filter(one => one.has_volume)
    .map(
      ({ app, fn }) =>
        `if the failed start of ${app}/${fn} began a migration, its writes stay in the volume; see docs/topics/volumes.md#deploys`,
    )
}

function supersededNote({ app, fn }: RolloutStatus): string {
  return `${app}/${fn}: a later change has superseded this rollout; waiting for that one`
}

/** Undefined if the change made no new version, as with config or settings. */
function rollbackCommand({ app, fn, serving_version: version }: RolloutStatus): string | undefined {
  return version === undefined ? undefined : `fnd rollback ${shellWord(`${app}/${fn}`)} v${version}`
}

function interruptionOf(items: readonly RolloutStatus[]): string {
  const rollbacks = items
    .flatMap(one => rollbackCommand(one) ?? [])
    .map(command => `to cancel it: ${command}`)
  const general =
    'to undo a change of config or settings, set the former value; for a deploy, use fnd rollback'
  return [
    'the change is stored, and its rollout goes on; fnd status warns if it fails',
    ...(rollbacks.length > 0 ? rollbacks : [general]),
  ].join('\n')
}

async function poll(client: FollowingClient, path: string): Promise<RolloutList> {
  const open = async () => {
    const response = await client.openRollouts(path)
    if (response.status >= 500) throw await client.failure(response)
    return response
  }
  try {
    const response = await outlastOutage(open, performance.now())
    if (!response.ok) throw await client.failure(response)
    return response.json()
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    const message = `the change is stored, but its rollout cannot be followed: ${error.message}`
    throw new CliError(error.reason, message, {
      cause: error,
      hint: 'fnd status warns if it fails',
    })
  }
}

export function progressOf({
  app,
  fn,
  state,
  has_pause,
  has_volume,
  stops_first,
  waits_for,
  call_id = '',
  nodes,
}: RolloutStatus): string {
  const count = (...states: string[]) => nodes.filter(one => states.includes(one.state)).length
  if (state === 'warming') return `${app}/${fn}: starting`
  if (waits_for === 'group') return `${app}/${fn}: waiting for its turn in its replica group`
  if (waits_for === 'home') return `${app}/${fn}: waiting for the node that has its volume`
  if (waits_for === 'workers')
    return `${app}/${fn}: replacing the workers, and checking that they run`
  if (waits_for === 'release') {
    return `${app}/${fn}: a job or a release command holds the volume; if it is stuck: fnd abort ${app}`
  }
  if (waits_for === 'command') return `${app}/${fn}: ${commandWaitText(call_id)}`
  if (has_volume) return `${app}/${fn}: handing the volume to the new version; requests wait`
  if (stops_first) return `${app}/${fn}: stopping the old version, and then starting the new one`
  if (has_pause) {
    return `${app}/${fn}: memory or the quota does not allow both versions at once, so there is a pause until the new one has started`
  }
  const replaced = nodes.find(one => one.state === 'replacing')
  if (replaced !== undefined) {
    return `${app}/${fn}: both versions do not fit on node ${replaced.id}; replacing it there while other nodes serve`
  }
  const [ready, all] = [count('ready'), count('ready', 'starting', 'blocked')]
  const where = all > 1 ? ` (ready on ${ready} of ${all} nodes)` : ''
  return `${app}/${fn}: starting new instances while the old ones serve${where}`
}

function throwIfFailed(all: readonly FailedRollout[]): void {
  const skipped = all.filter(one => one.failure?.is_skipped)
  const failed = all.filter(one => !skipped.includes(one))
  const [first] = [...failed, ...skipped]
  if (first === undefined) return
  const lines = failed.flatMap(one => {
    const { app, fn, failure } = one
    const change = one.isSuperseded ? 'the later change' : 'this change'
    return failure
      ? `${app}/${fn} does not start with ${change}, and keeps running as before: ${reportOf(failure)}`
      : []
  })
  for (const { app, fn, failure } of skipped)
    lines.push(`${app}/${fn} was left as it is, because ${failure?.reason}`)
  lines.push(...volumeNotes(failed))
  const path = `${first.app}/${first.fn}`
  const isUnhealthy = /^GET \S+ responds with 404/.test(first.failure?.reason ?? '')
  const healthHint = isUnhealthy
    ? `; if the health check is wrong: fnd fns update ${shellWord(path)} --health-path <path>`
    : ''
  const hasExited = /^exit code [1-9]/.test(first.failure?.reason ?? '')
  const secretHint = hasExited
    ? `; if it lacks a secret: fnd secrets set ${shellWord(path)} NAME`
    : ''
  const exitHint = first.failure?.reason === 'exit code 0' ? `; ${runOnceHint}` : ''
  const rootHint = brokenRootHintFor(first.failure?.reason ?? '')?.replace(/^/, '; ') ?? ''
  const rollbackHint = rollbackHints(all)
    .map(text => `; ${text}`)
    .join('')
  // Members that are skipped without a failure were held back by one that is down.
  const remedy =
    failed.length === 0
      ? `bring that member up and repeat the command, or restart the whole app with: fnd stop ${shellWord(first.app)}, the command, and fnd start ${shellWord(first.app)}`
      : `correct or undo it, or try it again with: fnd restart ${shellWord(path)}`
  const hint = `the change is stored: ${remedy}${rollbackHint}${healthHint}${rootHint}${secretHint}${exitHint}`
  throw new CliError('failed', lines.join('\n'), { hint, failedFn: path })
}
