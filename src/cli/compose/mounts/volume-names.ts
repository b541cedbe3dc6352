/** Names the volumes that have no name in a Compose file. Pure. */
import { createHash } from 'node:crypto'

export function hashOf(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 6)
}

/** Stored data is found by this name, so it must never change. Two paths never share one. */
export function volumeName(prefix: string, path: string): string {
  const name = `${prefix}.${path.replaceAll('/', '.')}`
  if (/^[\w/-]+$/.test(path) && name.length <= 80) return name
  return `${name.replace(/[^\w-]+/g, '.').slice(0, 70)}-${hashOf(`${prefix}/${path}`)}`
}

export function anonymousVolumeName(service: string, target: string): string {
  return volumeName(service, target.slice(1))
}

/**
 * Names the separate copy of `volume` for the services whose data is in the stored volume
 * `storedIn`, and which therefore cannot share `volume` with others.
 */
export function separateVolumeName(volume: string, storedIn: string): string {
  return `${volume.slice(0, 68)}.own-${hashOf(`${volume}/${storedIn}`)}`
}
