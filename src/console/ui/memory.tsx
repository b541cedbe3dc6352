import { count, none } from '../lib/format.ts'
import { Meter } from './basics.tsx'

interface MemoryProps {
  /** Undefined if nothing runs, or its node cannot measure it. */
  usedBytes: number | undefined
  /** Infinity if there is none. */
  limitMb: number
}

/** The memory that one instance uses, beside its limit. */
export function Memory({ usedBytes, limitMb }: MemoryProps) {
  const limit = limitMb === Infinity ? 'MiB, no limit' : `of ${count(limitMb)} MiB`
  if (usedBytes === undefined) return <span class="muted">{`${none} ${limit}`}</span>
  const usedMb = usedBytes / 2 ** 20
  const text = `${count(Math.ceil(usedMb))} ${limit}`
  return limitMb === Infinity ? <span>{text}</span> : <Meter share={usedMb / limitMb}>{text}</Meter>
}
