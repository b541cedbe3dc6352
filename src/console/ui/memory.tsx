import { count, none } from '../lib/format.ts'
import { Meter } from './basics.tsx'

interface MemoryProps {
  /** Undefined if nothing runs, or its node cannot measure it. */
  usedBytes: number | undefined
  limitMb: number
}

/** The memory that one instance uses, beside its limit. */
export function Memory({ usedBytes, limitMb }: MemoryProps) {
  const limit = `of ${count(limitMb)} MiB`
  if (usedBytes === undefined) return <span class="muted">{`${none} ${limit}`}</span>
  const usedMb = usedBytes / 2 ** 20
  return <Meter share={usedMb / limitMb}>{`${count(Math.ceil(usedMb))} ${limit}`}</Meter>
}
