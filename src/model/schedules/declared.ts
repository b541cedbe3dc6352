/**
 * A function records the names of the schedules and triggers that its project has made. A later
 * deploy removes those that the project no longer names, and none that was added by hand.
 */
import type { Annotations } from '../objects.ts'

export const declaredSchedulesKey = 'fnd-deploy/schedules'
export const declaredTriggersKey = 'fnd-deploy/triggers'

export function declaredNamesOf(annotations: Annotations | undefined, key: string): string[] {
  const names: unknown = JSON.parse(annotations?.[key] ?? '""')
  return typeof names === 'string' ? names.split(',').filter(Boolean) : []
}
