import type { Reader } from './reader.ts'

export interface Retention {
  readonly recordsMax: number
  readonly daysMax: number
}

export function readAudit(read: Reader): Retention {
  return {
    recordsMax: read.count('FND_AUDIT_MAX_RECORDS', { min: 100, max: 10_000_000 }),
    daysMax: read.count('FND_AUDIT_MAX_DAYS', { min: 1, max: 36_500 }),
  }
}
