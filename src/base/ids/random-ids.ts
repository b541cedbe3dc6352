import { randomBytes } from 'node:crypto'
import { systemClock } from '../time/clock.ts'
import { IdSource } from './ids.ts'

/** A source whose ids differ from those of every other process. */
export function newIdSource(): IdSource {
  const random = randomBytes(10)
  return new IdSource(systemClock, {
    machine: random.readBigUInt64BE(0) >> 16n,
    counter: random.readUInt32BE(6),
  })
}
