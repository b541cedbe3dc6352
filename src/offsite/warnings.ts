/** What `fnd status` says about off-site backups. */
import { countOf } from '../base/format.ts'
import { type Offsite, type OffsiteSettings, replacementOf } from '../model/offsite.ts'
import type { Warning } from '../model/warnings/health.ts'
import { ownerName } from './bucket/names.ts'

interface Facts {
  readonly clusterId: string
  /** The cluster was restored for a drill. */
  readonly isPaused: boolean
  readonly nowMs: number
}

export function suspendedWarning({ url }: OffsiteSettings): Warning {
  return {
    code: 'offsite-suspended',
    message: `this cluster was restored or recovered, and makes no off-site backups to ${url}`,
    hint: 'if it replaces the original, run fnd offsite enable again; otherwise: fnd offsite disable',
  }
}

export function replacedWarning(row: Offsite): Warning | undefined {
  const replaced = replacementOf(row)
  if (replaced === undefined) return undefined
  const time = new Date(replaced.atMs).toISOString().replace(/\.\d+/, '')
  const jobs = replaced.isHeld
    ? 'Schedules and queued calls are held here, because they would run twice; workers do run on both'
    : 'While both run, schedules, queued calls and workers run twice'
  const resume = replaced.isHeld ? '. That ends the hold, and so does fnd calls resume' : ''
  return {
    code: 'cluster-replaced',
    message: `this cluster was replaced at ${time} by a copy with the same apps (${replaced.clusterId}), which has taken over ${row.settings.url}. ${jobs}`,
    hint: `stop this cluster, after saving its last writes with fnd backup. If the other one is only a drill, stop that one, and run fnd offsite enable here with --take-over${resume}`,
  }
}

export function damageHint(damaged: readonly string[]): string {
  const remedy = damaged.includes(ownerName) ? 'fnd offsite enable' : 'fnd offsite run'
  return `${remedy} makes an intact point, and repairs what it can. Points that fnd offsite still shows as damaged stay until they expire`
}

/** When the backup becomes overdue. A run may take a while, and one may fail. */
export function deadlineMsOf({ settings, report }: Offsite): number {
  const graceMs = Math.min(Math.max(2 * settings.everyMs, 60_000), 3_600_000)
  return (report.savedMs || settings.setMs) + settings.everyMs + graceMs
}

export function offsiteWarnings(row: Offsite, { clusterId, isPaused, nowMs }: Facts): Warning[] {
  const { settings, report } = row
  if (settings.clusterId !== clusterId) {
    return [{ ...suspendedWarning(settings), ...(isPaused && { expected: true }) }]
  }
  const replaced = replacedWarning(row)
  const warnings: Warning[] = replaced ? [replaced] : []
  if (nowMs > deadlineMsOf(row)) {
    const since = new Date(report.savedMs || settings.setMs).toISOString()
    warnings.push({
      code: 'offsite-overdue',
      message: `no complete off-site backup has been made since ${since}`,
      hint: 'see its progress or its last error with: fnd offsite',
    })
  }
  if (report.failure !== '') {
    warnings.push({
      code: 'offsite-failing',
      message: `the last off-site backup failed: ${report.failure}`,
      hint: replaced
        ? 'see the warning cluster-replaced'
        : 'fnd keeps trying; fnd offsite run tries now, and fnd offsite enable sets new credentials',
    })
  }
  if (report.gaps.length > 0) {
    warnings.push({
      code: 'offsite-incomplete',
      message: `the last off-site backup is incomplete: it lacks ${report.gaps[0]}`,
      hint: 'everything else is still saved; remove the cause, and then run: fnd offsite run',
    })
  }
  if (report.damaged.length > 0) {
    const count = countOf(report.damaged.length, 'missing or changed object')
    warnings.push({
      code: 'offsite-damaged',
      message: `the off-site backups have ${count}, such as ${report.damaged[0]}`,
      hint: damageHint(report.damaged),
    })
  }
  const protectedPoints = report.points.filter(({ isProtected }) => isProtected)
  const newest = protectedPoints.at(-1)
  if (newest !== undefined) {
    const time = new Date(newest.createdMs).toISOString()
    warnings.push({
      code: 'offsite-newer-data',
      message: `the bucket has ${countOf(protectedPoints.length, 'point')} with data that this cluster did not start from, up to ${time}`,
      hint: `fnd restore --app with --at ${time} gets an app from there; the points stay until: fnd offsite release`,
      expected: true,
    })
  }
  return warnings
}
