/** Shows what the slow starts of an app wait for, while a command waits for them. */
import { CliError } from '../../base/cli-error.ts'
import { systemClock } from '../../base/time/clock.ts'
import { resolvesWithin } from '../../base/time/wait.ts'
import { ReasonFilter } from '../../model/services/waiting-start.ts'
import type { WireStart } from '../../wire/services.ts'
import type { FndClient } from '../client.ts'
import { reportOf } from '../output/start-text.ts'
import { printable } from '../output/terminal-text.ts'
import type { Session } from '../session.ts'

/** Advises on a service that does not listen on the port that it should, but on others. */
export type PortAdvice = (
  name: string,
  awaited: number,
  open: readonly number[],
) => string | undefined

export const startsPollMs = 1000

/** Empty if the server is too old or cannot tell. The command's own requests report an outage. */
export async function listStarts(client: FndClient, app: string): Promise<readonly WireStart[]> {
  try {
    const query = { app, consistency: 'local' }
    return (await client.request('GET /fnd/v1/starts', { query })).items
  } catch (error) {
    if (error instanceof CliError) return []
    throw error
  }
}

/**
 * Calls `poll` every second until `work` has ended, and lets its last call finish. A failure of
 * either is thrown at once, because the other may be waiting for the one that has failed.
 */
export async function pollDuring<T>(work: Promise<T>, poll: () => Promise<void>): Promise<T> {
  const ended = Promise.allSettled([work])
  const repeat = async (): Promise<void> => {
    while (!(await resolvesWithin(systemClock, ended, startsPollMs))) await poll()
  }
  return (await Promise.all([work, repeat()]))[0]
}

export function showStartsDuring<T>(
  { client, terminal }: Session,
  app: string,
  work: Promise<T>,
  advise?: PortAdvice,
): Promise<T> {
  const filters = new Map<string, ReasonFilter>()
  return pollDuring(work, async () => {
    for (const start of await listStarts(client, app)) {
      const { fn, output, awaited_port: awaited, open_ports: open } = start
      const line = printable(`${app}/${fn}: ${start.reason}`)
      const filter = filters.getOrInsertComputed(fn, () => new ReasonFilter())
      if (!filter.passes(start.reason, start.age_ms)) continue
      terminal.note(reportOf({ reason: output ? `${line}; the check printed:` : line, output }))
      const isElsewhere = awaited !== undefined && open.length > 0 && !open.includes(awaited)
      const advice = isElsewhere ? advise?.(fn, awaited, open) : undefined
      if (advice !== undefined) terminal.note(printable(`  ${advice}`))
    }
  })
}
