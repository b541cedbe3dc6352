/** Decides which warnings the webhook is told about, and when. */
import { backoffMs } from '../base/time/backoff.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { Alert, News } from '../model/warnings/webhook.ts'

/** What the sending node remembers of a warning between two checks. */
export interface Track {
  readonly alert: Alert
  /** For how long it has been seen, without the gaps. */
  readonly presentMs: number
  /** For how long it has been gone. */
  readonly absentMs: number
  /** An ended warning is remembered in order to recognise flapping. */
  readonly state: 'new' | 'reported' | 'ended'
}

export interface Observation {
  readonly warnings: readonly Warning[]
  /** The warnings that the receiver takes to be current. */
  readonly reported: readonly Alert[]
  /** Without a leader, the warnings that only a leader raises are missing. */
  readonly hasLeader: boolean
  /** The time since the previous observation. */
  readonly elapsedMs: number
  readonly nowMs: number
}

const lastedMs = 30_000
const quietMsMin = 30_000
const quietMsMax = 1_800_000
/** A warning that comes back within this time is flapping. */
const rememberedMs = 3_600_000
const tracksMax = 500
const alertsPerMessageMax = 20
const textLengthMax = 500
/** With these, a node's own warnings are unknown. */
const silentNodeCodes = ['voter-down', 'node-down', 'node-unresponsive', 'node-leaving']

/** The same news is returned again until `reported` shows that it was delivered. */
export function decide(
  before: readonly Track[],
  observation: Observation,
): { readonly tracks: readonly Track[]; readonly news: News } {
  const seen = alertsOf(observation)
  const known = withReported(before, observation.reported)
  const tracks = Array.from(known.values(), track => {
    const alert = seen.get(track.alert.key)
    return alert ? whilePresent(track, alert, observation) : whileAbsent(track, observation)
  }).filter(track => !isForgotten(track))
  for (const alert of seen.values()) {
    if (!known.has(alert.key) && tracks.length < tracksMax) tracks.push(newTrack(alert))
  }
  const alertsWhere = (isDue: (track: Track) => boolean): Alert[] =>
    tracks
      .filter(isDue)
      .slice(0, alertsPerMessageMax)
      .map(({ alert }) => alert)
  return { tracks, news: { began: alertsWhere(hasLasted), ended: alertsWhere(hasEnded) } }
}

function alertsOf({ warnings, nowMs }: Observation): Map<string, Alert> {
  // This node may merely be cut off from a majority, whose leader reports everything else.
  const noQuorum = warnings.filter(({ code }) => code === 'no-quorum')
  const alerts = new Map<string, Alert>()
  for (const warning of noQuorum.length > 0 ? noQuorum : warnings) {
    const { code, subject, nodes = [] } = warning
    if (code === 'webhook-failing') continue
    const texts = { message: firstLineOf(warning.message), hint: firstLineOf(warning.hint) }
    const add = (key: string, nodes: readonly number[]) =>
      alerts.set(key, { key, code, subject, ...texts, nodes, sinceMs: nowMs, repeats: 0 })
    if (subject !== undefined || nodes.length === 0) add(`${code} ${subject ?? ''}`, nodes)
    else for (const node of nodes) add(`${code} on node ${node}`, [node])
  }
  return alerts
}

/** Further lines may be an app's output, which does not belong in a chat. */
function firstLineOf(text: string): string {
  return text.replace(/\n.*/s, '').slice(0, textLengthMax).toWellFormed()
}

function newTrack(alert: Alert): Track {
  return { alert, presentMs: 0, absentMs: 0, state: 'new' }
}

function withReported(before: readonly Track[], reported: readonly Alert[]): Map<string, Track> {
  const tracks = new Map<string, Track>()
  for (const track of before) {
    tracks.set(track.alert.key, track.state === 'reported' ? { ...track, state: 'ended' } : track)
  }
  for (const alert of reported) {
    // After a restart or an election, the sources of warnings get extra time to notice them again.
    const { presentMs = 0, absentMs = -quietMsMin } = tracks.get(alert.key) ?? {}
    tracks.set(alert.key, { alert, presentMs, absentMs, state: 'reported' })
  }
  return tracks
}

function whilePresent(track: Track, alert: Alert, { elapsedMs }: Observation): Track {
  const { sinceMs, repeats } = track.alert
  if (track.state === 'ended') return newTrack({ ...alert, repeats: repeats + 1 })
  const presentMs = track.presentMs + elapsedMs
  return { ...track, alert: { ...alert, sinceMs, repeats }, presentMs, absentMs: 0 }
}

function whileAbsent(track: Track, { warnings, hasLeader, elapsedMs }: Observation): Track {
  const isSilent = (node: number) =>
    warnings.some(({ code, nodes }) => silentNodeCodes.includes(code) && nodes?.includes(node))
  const isUnknown = track.state === 'reported' && (!hasLeader || track.alert.nodes.some(isSilent))
  return isUnknown ? track : { ...track, absentMs: track.absentMs + elapsedMs }
}

function hasLasted({ state, presentMs }: Track): boolean {
  return state === 'new' && presentMs >= lastedMs
}

function hasEnded(track: Track): boolean {
  return track.state === 'reported' && isQuiet(track)
}

function isQuiet({ absentMs, alert }: Track): boolean {
  return absentMs >= backoffMs(alert.repeats + 1, quietMsMin, quietMsMax)
}

/** A warning that has lasted is reported even if it ends while the receiver is down. */
function isForgotten(track: Track): boolean {
  if (track.state === 'ended') return track.absentMs >= rememberedMs
  return track.state === 'new' && !hasLasted(track) && isQuiet(track)
}
