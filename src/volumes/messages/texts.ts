/** How messages describe a volume. Pure. */
import type { Volume, VolumeSnapshot } from '../../model/volumes/volume.ts'
import type { WireVolumeSnapshot } from '../../wire/volumes.ts'

export function ageText(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000))
  if (seconds < 120) return `${seconds} s`
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`
  return seconds < 172_800
    ? `${Math.round(seconds / 3600)} h`
    : `${Math.round(seconds / 86_400)} days`
}

export function sizeText(bytes: number): string {
  const power = Math.min(3, Math.max(1, Math.floor(Math.log2(bytes + 1) / 10)))
  return `${Number((bytes / 1024 ** power).toFixed(1))} ${['KiB', 'MiB', 'GiB'][power - 1]}`
}

export function lastSnapshotText({ last }: Volume, nowMs: number): string {
  return last ? `its last snapshot is ${ageText(nowMs - last.atMs)} old` : 'it has no snapshot'
}

export function takenText(taken: WireVolumeSnapshot | null, nowMs: number): string {
  return taken === null ? 'none' : `${ageText(nowMs - Date.parse(taken.created_at))} ago`
}

export function totalBytes(sizes: Readonly<Record<string, number>> = {}): number {
  return Object.values(sizes).reduce((sum, bytes) => sum + bytes, 0)
}

export function wireSnapshotOf(snapshot: VolumeSnapshot): WireVolumeSnapshot {
  return {
    number: snapshot.number,
    created_at: new Date(snapshot.atMs).toISOString(),
    reason: snapshot.reason,
    bytes: totalBytes(snapshot.sizes),
    copied_bytes: snapshot.copiedBytes,
    pause_ms: snapshot.pauseMs,
    content_id: Bun.SHA256.hash(snapshot.root, 'hex').slice(0, 16),
    is_frequent: snapshot.isFrequent === true,
  }
}
