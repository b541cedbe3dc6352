/**
 * The content of `secrets.key`: a line for each key, oldest first. The first key is only base64;
 * each later line adds the key's generation and the time from which it signs. Pure.
 */
export const secretsKeyBytes = 32

export interface RingKey {
  readonly bytes: Buffer
  /** 0 for the cluster's first key. */
  readonly generation: number
  /** The key signs the URLs of what is created from this time on. */
  readonly signsFromMs: number
}

export type KeyRing = readonly [RingKey, ...RingKey[]]

/** The ring must fit into the message that a joining node gets. */
const keysMax = 50

/** Undefined if the text is malformed. */
export function parseRing(text: string): KeyRing | undefined {
  const keys = text
    .trim()
    .split('\n')
    .map(line => {
      const [key = '', generation = '0', signsFromMs = '0'] = line.trim().split(' ')
      const bytes = Buffer.from(key, 'base64')
      return { bytes, generation: Number(generation), signsFromMs: Number(signsFromMs) }
    })
  const [first, ...later] = keys
  const isValid = ({ bytes, generation, signsFromMs }: RingKey) =>
    bytes.length === secretsKeyBytes && [generation, signsFromMs].every(Number.isSafeInteger)
  return first !== undefined && keys.every(isValid) ? [first, ...later] : undefined
}

export function formatRing(ring: KeyRing): string {
  const lines = ring.map(({ bytes, generation, signsFromMs }) => {
    const key = bytes.toString('base64')
    return generation === 0 ? `${key}\n` : `${key} ${generation} ${signsFromMs}\n`
  })
  return lines.join('')
}

export function newestKey(ring: KeyRing): RingKey {
  return ring.at(-1) ?? ring[0]
}

/** Whether `later` is `ring`, or what further rotations have made of it. */
export function isContinuationOf(later: KeyRing, ring: KeyRing): boolean {
  if (newestKey(later).generation <= newestKey(ring).generation) {
    return formatRing(later) === formatRing(ring)
  }
  return [ring[0], newestKey(ring)].every(({ bytes }) => later.some(key => key.bytes.equals(bytes)))
}

/** A full ring drops its second key, whose time passes to the third and not back to the first. */
export function withKey(ring: KeyRing, key: RingKey): KeyRing {
  const [first, second, third, ...rest] = ring
  if (ring.length < keysMax || second === undefined || third === undefined) return [...ring, key]
  return [first, { ...third, signsFromMs: second.signsFromMs }, ...rest, key]
}
