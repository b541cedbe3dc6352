/** Retention of the audit log. The values of the node that receives a change apply. */
import type { Retention } from '../store/state/kinds/audit-retention.ts'
import type { Reader } from './reader.ts'

export function readAudit(read: Reader): Retention {
  return {
    recordsMax: read.count(['FND_AUDIT_MAX_RECORDS'], 100_000, { min: 100, max: 10_000_000 }),
    daysMax: read.count(['FND_AUDIT_MAX_DAYS'], 365, { min: 1, max: 36_500 }),
  }
}
