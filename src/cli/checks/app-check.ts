/**
 * The check that ends every command which restarts something. A restart can break the other
 * services of the app too, as when a database comes back with an older password. So the command
 * looks at the whole app before its change, and fails if anything that worked then no longer does.
 */

import { CliError } from '../../base/cli-error.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { WireService } from '../../wire/services.ts'
import {
  checkServices,
  type Expectation,
  pollServices,
  skipsChecks,
} from '../outcome/service-states.ts'
import { printable } from '../output/terminal-text.ts'
import { type Follower, sleep } from './follower.ts'
import {
  type Comparison,
  describeCheck,
  findRegressions,
  keyOf,
  type Regression,
} from './regressions.ts'

interface CheckOptions {
  readonly waitsForMembers?: boolean
  /** The command has started services without a rollout, which would have warned of a 5xx. */
  readonly warnsOfErrors?: boolean
}

/**
 * Waits for the functions that the command has changed, and then checks the rest of their app.
 * Throws `CliError` if the expectation is not met, or if the command has broken a service.
 */
export type AppCheck = (
  changedIds: readonly string[],
  expectation: Exclude<Expectation, 'stopped'>,
  options?: CheckOptions,
) => Promise<void>

const pollMs = 500
/** A service that has crashed while its database was away has recovered if it runs this long. */
const recoveryMs = 5000

/** Call this before the change. `appId` is undefined for an app that does not exist yet. */
export async function prepareAppCheck(
  session: Follower,
  appId: string | undefined,
): Promise<AppCheck> {
  const before = appId === undefined || skipsChecks(session) ? [] : await observe(session, appId)
  const startedMs = performance.now()
  return async (changedIds, expectation, options = {}) => {
    await checkServices(session, changedIds, expectation, options)
    if (appId === undefined || before.length === 0) return
    const comparison = { before, changedIds, tookMs: performance.now() - startedMs }
    const services = await waitForRecovery(session, appId, comparison)
    for (const one of options.warnsOfErrors ? services : []) {
      if ((one.check?.status ?? 0) < 500) continue
      const advice = `see: fnd logs ${shellWord(one.function)}`
      session.terminal.note(printable(`warning: ${describeCheck(one)}; ${advice}`))
    }
  }
}

export async function prepareAppCheckByName(session: Follower, name: string): Promise<AppCheck> {
  const { items } = await session.client.request('GET /v2/apps', { query: { name } })
  return prepareAppCheck(session, items.find(app => app.name === name)?.id)
}

/** The app that a request with this input changes. */
export async function appIdOf({ client }: Follower, input: object): Promise<string | undefined> {
  if ('app_id' in input) return String(input.app_id)
  if (!('fn_id' in input)) return undefined
  return (await client.request('GET /v2/fns/:fn_id', { fn_id: String(input.fn_id) })).app_id
}

/** Empty if the server cannot tell. The command's own requests report an outage. */
async function observe({ client }: Follower, appId: string): Promise<readonly WireService[]> {
  try {
    const query = { app_id: appId, check: 'true', consistency: 'local' }
    const { items } = await client.request('GET /fnd/v1/services', { query })
    // A server of fnd 0.9.0 ignores `app_id`.
    return items.filter(one => one.app_id === appId)
  } catch (error) {
    if (error instanceof CliError) return []
    throw error
  }
}

/** Returns the app's services once all work that did before, and otherwise throws `CliError`. */
async function waitForRecovery(
  { client, terminal }: Follower,
  appId: string,
  comparison: Comparison,
): Promise<readonly WireService[]> {
  using _ = terminal.interrupts?.explain(() => 'the change is stored; fnd status shows its result')
  const startedMs = performance.now()
  const runs = new Map<string, Run>()
  const shown = new Set<string>()
  for (; ; await sleep(pollMs)) {
    const all = await pollServices(client, { app_id: appId, check: 'true' })
    const services = all.filter(one => one.app_id === appId)
    const passedMs = performance.now() - startedMs
    const open = findRegressions(comparison, services).filter(
      one => !hasRecovered(one, runs, passedMs),
    )
    if (open.length === 0) return services
    const overdue = open.filter(({ graceMs }) => passedMs >= graceMs)
    const [first] = overdue
    if (first !== undefined) {
      throw new CliError('failed', overdue.map(({ text }) => printable(text)).join('\n'), {
        hint: `the change is stored; ${first.hint}`,
        failedFn: first.service.function,
      })
    }
    for (const { service } of passedMs < pollMs ? [] : open) {
      const line = printable(`${service.function}: waiting for it to work again`)
      if (!shown.has(line)) terminal.note(line)
      shown.add(line)
    }
  }
}

interface Run {
  readonly text: string
  readonly sinceMs: number
}

/** The state `crashing` outlasts its cause, but its text changes with each further crash. */
function hasRecovered(
  { service, text, mayBeOver }: Regression,
  runs: Map<string, Run>,
  nowMs: number,
): boolean {
  const key = keyOf(service)
  const last = runs.get(key)
  runs.delete(key)
  if (!mayBeOver) return false
  const run = last?.text === text ? last : { text, sinceMs: nowMs }
  runs.set(key, run)
  return nowMs - run.sinceMs >= recoveryMs
}
