/** Makes a command's result depend on whether the services that it has changed then run. */

import { CliError } from '../../base/cli-error.ts'
import { shellWord } from '../../base/shell-word.ts'
import { isCovered } from '../../model/services/group-states.ts'
import { isOneOffType, isTrouble, serviceName, serviceText } from '../../model/services/state.ts'
import type { WireService } from '../../wire/services.ts'
import { type Follower, type FollowingClient, type Progress, sleep } from '../checks/follower.ts'
import { outlastOutage } from '../checks/outage.ts'
import { printable } from '../output/terminal-text.ts'

/**
 * What a command promises. `running` fails if a service does not run. `stored` only warns, so that
 * a service that is down can be repaired step by step.
 */
export type Expectation = 'running' | 'stopped' | 'stored'

const pollMsMax = 250
/** A service that settles sooner shows no progress. */
const quietMs = 3000
/** Memory that a change frees, and a node's report, may take a moment. */
const recheckMs = 3000
const waitMsMax = 900_000
/** How long a change waits for a member of a replica group while another one is up. */
const memberWaitMs = 10_000

/**
 * Empty if the server is too old to know states. Only the check of a change needs a quorum, so
 * that the commands that show states work during an outage.
 */
export async function listServices(
  client: FollowingClient,
  fnIds?: readonly string[],
): Promise<readonly WireService[]> {
  const query = { fn_ids: fnIds?.join(), consistency: 'local' }
  return (await client.request('GET /fnd/v1/services', { query })).items
}

export function skipsChecks({ flags: { wait, check, stopFirst } }: Follower): boolean {
  return wait === false || check === false || stopFirst === true
}

/**
 * Waits until the services have settled. Throws `CliError` if the expectation is not met. A command
 * that restarts something ends with the `AppCheck`, which includes this.
 */
export async function checkServices(
  session: Follower,
  fnIds: readonly string[],
  expectation: Expectation,
  { waitsForMembers = false } = {},
): Promise<void> {
  const { client, terminal } = session
  if (fnIds.length === 0 || skipsChecks(session)) return
  using _ = terminal.interrupts?.explain(() => 'the change is stored; fnd status shows its result')
  const services = await waitUntilSettled(
    client,
    terminal,
    fnIds,
    waitsForMembers || expectation === 'stopped',
  )
  const { warnings, failures } = judge(services, expectation)
  for (const one of services)
    if (one.state === 'finished') session.noteOnce(printable(serviceText(one)))
  for (const warning of warnings) terminal.note(`warning: ${printable(warning)}`)
  if (failures.length === 0) return
  const lines = failures.map(one => printable(serviceText(one)))
  const hint = `the change is stored; ${failures[0]?.hint ?? 'follow it with: fnd status'}`
  throw new CliError('failed', lines.join('\n'), { hint, failedFn: failures[0]?.function })
}

export function judge(
  services: readonly WireService[],
  expectation: Expectation,
): { warnings: string[]; failures: WireService[] } {
  const warnings = new Set<string>()
  const failures: WireService[] = []
  for (const one of services) {
    const { state, hint } = one
    if (expectation === 'stopped') {
      if (state !== 'stopped') failures.push(one)
    } else if (state === 'stopped') {
      if (hint !== undefined) warnings.add(`${one.function} is stopped; ${hint}`)
    } else if (isOneOff(one)) warnings.add(oneOffWarning(one))
    else if (state === 'unknown') {
      warnings.add(`cannot tell whether ${serviceName(one)} runs: ${one.reason}`)
    } else if (isTrouble(one) || state === 'starting') {
      // A worker that waits for memory starts by itself when there is some.
      const isWaitingWorker = state === 'waiting' && one.type !== 'web'
      if (expectation === 'running' && !isWaitingWorker && !isCovered(one, services))
        failures.push(one)
      else warnings.add([serviceText(one), hint].filter(Boolean).join('; '))
    }
  }
  return { warnings: [...warnings], failures }
}

function isOneOff({ type, wanted, exits_at_once }: WireService): boolean {
  return exits_at_once || (wanted > 0 && isOneOffType(type))
}

function oneOffWarning(one: WireService): string {
  const sign = one.exits_at_once ? 'exits at once' : 'is named like a one-off command'
  return (
    `${serviceName(one)} ${sign}, and fnd starts it again whenever it exits. Run such a command ` +
    `as release: or with fnd exec, and turn this off with: fnd fns scale ${shellWord(one.function)} ${one.type}=0`
  )
}

async function waitUntilSettled(
  client: FollowingClient,
  terminal: Progress,
  fnIds: readonly string[],
  waitsForMembers: boolean,
): Promise<readonly WireService[]> {
  const startedMs = performance.now()
  const shown = new Set<string>()
  for (;;) {
    const services = await pollServices(client, { fn_ids: fnIds.join() })
    const passedMs = performance.now() - startedMs
    const mayPass = ({ state }: WireService) =>
      passedMs < recheckMs && ['waiting', 'down', 'unknown'].includes(state)
    const isAwaited = (one: WireService): boolean =>
      waitsForMembers || passedMs < memberWaitMs || !isCovered(one, services)
    const open = services.filter(
      one => !isOneOff(one) && isAwaited(one) && (!one.is_settled || mayPass(one)),
    )
    if (open.length === 0 || passedMs > waitMsMax) return services
    for (const one of passedMs < quietMs ? [] : open) {
      const line =
        one.state === 'up' ? `${serviceName(one)}: checking that it stays up` : serviceText(one)
      if (!shown.has(line)) terminal.note(printable(line))
      shown.add(line)
    }
    await sleep(Math.min(pollMsMax, 20 + passedMs / 10))
  }
}

/** Reads the states after a change, and outlasts a short outage of the server. */
export async function pollServices(
  client: FollowingClient,
  query: Readonly<Record<string, string>>,
): Promise<readonly WireService[]> {
  const request = () => client.request('GET /fnd/v1/services', { query })
  try {
    return (await outlastOutage(request, performance.now())).items
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    const message = `the change is stored, but its result is unknown: ${error.message}`
    throw new CliError(error.reason, message, {
      cause: error,
      hint: 'fnd status names what does not run',
    })
  }
}
