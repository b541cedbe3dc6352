/** Describes schedules in words, so that a misread expression is noticed when it is set. */

import { shellWord } from '../../base/shell-word.ts'
import { nextStarts } from '../../model/schedules/cron.ts'
import { meaningOf } from '../../model/schedules/cron-meaning.ts'
import {
  isHttpSchedule,
  isScheduleKey,
  type Schedule,
  type ScheduleFields,
  scheduleFrom,
  schedulePrefix,
} from '../../model/schedules/schedule.ts'
import type { ProjectChange } from '../../wire/deploys.ts'
import { printable } from './terminal-text.ts'

export type ShownAnnotations = Readonly<Record<string, unknown>>

const overlapTexts = {
  allow: [],
  skip: ['a start is skipped while an earlier call is unfinished'],
  queue: ['one start waits while an earlier call is unfinished; others are skipped'],
}

export function localTime(time: number | string, zone: string): string {
  // Swedish dates read like ISO 8601.
  return new Date(time).toLocaleString('sv', { timeZone: zone })
}

export function upcomingStarts(schedule: Schedule, nowMs: number): number[] {
  return schedule.paused ? [] : nextStarts(schedule, nowMs, 3)
}

function requestText(schedule: Schedule): string {
  const { method = 'POST', path = '/', platform, command, enter } = schedule
  if (command !== undefined) return `runs ${enter ? 'in the running container: ' : ''}${command}`
  if (isHttpSchedule(schedule)) return `sends ${method} ${path}`
  if (platform === 'cloudflare') return "runs the Worker's scheduled()"
  return 'runs the handler, or sends POST /; a GET route needs the method GET'
}

/** `path` is the function's `app/name`. */
export async function describeSchedule(
  path: string,
  schedule: Schedule,
  nowMs = Date.now(),
): Promise<string[]> {
  const { name, zone, overlap = 'allow', paused } = schedule
  const starts = upcomingStarts(schedule, nowMs).map(atMs => {
    const weekday = new Date(atMs).toLocaleString('en', { timeZone: zone, weekday: 'short' })
    return `${weekday} ${localTime(atMs, zone)}`
  })
  const details = [
    paused
      ? `paused; resume it with: fnd schedules resume ${shellWord(path)} ${name}`
      : `starts next: ${starts.join(', ') || 'never'}`,
    requestText(schedule),
    ...overlapTexts[overlap],
  ]
  return [
    `schedule ${name} of ${path}: ${await meaningOf(schedule)} (${zone})`,
    ...details.map(line => `  ${line}`),
  ].map(printable)
}

export interface ScheduleWrite {
  /** The function's annotations before the write. */
  readonly stored: ShownAnnotations | undefined
  /** The annotations that the server has accepted. */
  readonly sent: ShownAnnotations | undefined
  /** What the deploy has changed. A schedule may have inherited a pause that was not sent. */
  readonly changes?: readonly ProjectChange[]
  readonly isPruned?: boolean | undefined
  readonly omitsUnchanged?: boolean
}

/** Describes the schedules that a write of a function sets or removes. */
export async function describeScheduleWrite(
  path: string,
  { stored = {}, sent = {}, changes = [], isPruned, omitsUnchanged }: ScheduleWrite,
): Promise<string[]> {
  const lines: string[] = []
  const pausedNames = changes.flatMap(one => (one.name === path && one.paused) || [])
  for (const key of Object.keys({ ...stored, ...sent }).filter(isScheduleKey)) {
    const fields = sent[key] as ScheduleFields | '' | null | undefined
    const old = stored[key] as ScheduleFields | undefined
    const name = key.slice(schedulePrefix.length)
    if (fields) {
      const paused = (fields.paused ?? old?.paused ?? pausedNames.includes(name)) || undefined
      const schedule = scheduleFrom(key, { ...fields, paused })
      if (omitsUnchanged && old && Bun.deepEquals(schedule, scheduleFrom(key, old))) continue
      lines.push(...(await describeSchedule(path, schedule)))
    } else if (old !== undefined && (fields !== undefined || isPruned)) {
      lines.push(`schedule ${name} of ${path} is removed, and its waiting calls are cancelled`)
    }
  }
  return lines
}
