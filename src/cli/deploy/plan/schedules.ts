/** Adopts the schedules that code declares for its platform, and removes those that are gone. */

import type { DeclaredSchedule } from '../../../bundler/schedules.ts'
import { fieldsOf, standardCron } from '../../../model/schedules/cron.ts'
import { declaredSchedulesKey } from '../../../model/schedules/declared.ts'
import {
  isScheduleKey,
  type ScheduleFields,
  scheduleError,
  schedulePrefix,
} from '../../../model/schedules/schedule.ts'
import type { ShownAnnotations } from '../../output/schedule-text.ts'
import { printable } from '../../output/terminal-text.ts'
import type { Session } from '../../session.ts'
import { percentOf } from '../flags/code-options.ts'

export interface Adoption {
  readonly declared: readonly DeclaredSchedule[]
  /** The function's annotations before the deploy. */
  readonly stored: ShownAnnotations
  readonly isPruned?: boolean | undefined
  /** The deploy of a project removes the schedules that the project has made and dropped. */
  readonly isProject?: boolean | undefined
  /** Whether the version gets only some calls. All versions share the schedules, so they stay. */
  readonly isStaged?: boolean
  /** Why none of the declared schedules can be adopted. */
  readonly obstacle?: string | undefined
}

/** Returns the annotations to deploy, and a note for each schedule that is left out. Pure. */
export function planAdoption(adoption: Adoption) {
  const { declared, stored, isPruned, isProject, isStaged, obstacle } = adoption
  const schedules = Object.entries(stored).filter(([key]) => isScheduleKey(key)) as [
    string,
    ScheduleFields,
  ][]
  const ofProject = isProject ? String(stored[declaredSchedulesKey] ?? '').split(',') : []
  const own = (isPruned ? [] : schedules)
    .filter(([, { platform }]) => platform === undefined)
    .filter(([key]) => !ofProject.includes(key.slice(schedulePrefix.length)))
  const adopted = schedules.filter(([, { platform }]) => platform !== undefined)
  if (isStaged) {
    const added = declared.filter(({ name }) => !(schedulePrefix + name in stored))
    const reason = 'this version does not get all calls; deploy again when it does'
    const notes = added.map(one => leftOutNote(one, one.obstacle ?? obstacle ?? reason))
    return { annotations: Object.fromEntries(adopted), notes }
  }
  const annotations: Record<string, unknown> = Object.fromEntries(adopted.map(([key]) => [key, '']))
  const notes: string[] = []
  for (const one of declared) {
    const key = schedulePrefix + one.name
    const reason = one.obstacle ?? obstacle ?? conflictOf(key, one.fields, own)
    if (reason === undefined) annotations[key] = one.fields
    else notes.push(leftOutNote(one, reason))
  }
  return { annotations, notes }
}

function conflictOf(
  key: string,
  fields: ScheduleFields,
  own: readonly [string, ScheduleFields][],
): string | undefined {
  const error = scheduleError(key, fields)
  if (error !== undefined) return `it ${error}`
  // Earlier releases advised serving a scheduled command at a path, so any of the user's schedules
  // with the same times counts as its replacement.
  const pathOf = (one: ScheduleFields) => (fields.command === undefined ? one.path : '')
  const callOf = (one: ScheduleFields) =>
    `${fieldsOf(standardCron(one))} ${pathOf(one)}`.toUpperCase()
  const [same] = own.find(([other, one]) => other === key || callOf(one) === callOf(fields)) ?? []
  return same && `your schedule ${same.slice(schedulePrefix.length)} replaces it`
}

function leftOutNote(
  { file, fields: { cron, path, command = path } }: DeclaredSchedule,
  reason: string,
): string {
  const target = command === undefined ? '' : ` for ${command}`
  return printable(`left out: the schedule "${cron}"${target} in ${file}, because ${reason}`)
}

/** `planAdoption` for one deploy. Prints its notes after `label`. */
export async function adoptSchedules(
  { terminal }: Session,
  adoption: Adoption,
  { prune: isPruned, ...options }: { readonly prune?: boolean; readonly traffic?: number | false },
  label: string,
): Promise<ShownAnnotations> {
  const isStaged = (percentOf(options) ?? 100) < 100
  const { annotations, notes } = planAdoption({ ...adoption, isPruned, isStaged })
  for (const note of notes) terminal.note(label + note)
  return annotations
}

/** A project's own schedules are stored at once, even if their version awaits its promotion. */
export function stagedScheduleWarnings(stored: ShownAnnotations, sent: ShownAnnotations): string[] {
  return Object.keys(sent)
    .filter(key => isScheduleKey(key) && sent[key] && !(key in stored))
    .map(
      key =>
        `warning: the new schedule ${key.slice(schedulePrefix.length)} also calls the current ` +
        'version; to hold it until the promotion, use fnd schedules pause',
    )
}
