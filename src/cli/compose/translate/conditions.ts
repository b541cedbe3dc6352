/** Translates the conditions of `depends_on`. Pure. */
import { milestoneOf, type OrderedFn } from '../../../model/services/order.ts'
import type { Project } from '../../project/load.ts'
import type { Stack } from '../spec/stack.ts'
import type { Value } from '../spec/value.ts'

const started = 'service_started'

/** The dependencies that only have to be started, which is also what `links` asks for. */
export function plainDependenciesOf(service: Value, all: readonly string[] = []): string[] {
  return all.filter(
    name => (service.textOf('depends_on', name, 'condition') ?? started) === started,
  )
}

/** Adds a note for each service that has waited for a health check so far, and no longer will. */
export function noteShorterWaits(
  stack: Stack,
  project: Project,
  stored: readonly OrderedFn[],
): void {
  for (const { name, fields } of project.fns) {
    const former = stored.find(one => one.name === name)
    const servers = String(fields.ignore_health_of ?? '')
      .split(',')
      .filter(server => former !== undefined && milestoneOf(former, server) === 'ready')
      .filter(server => !project.fns.find(one => one.name === server)?.fields.run_once)
    if (servers.length === 0) continue
    stack.reading.notes.add(
      `${name}: now waits only briefly for the health of ${servers.join(' and ')}; ` +
        'to wait until a check passes, set condition: service_healthy in depends_on',
    )
  }
}
