/**
 * Work that takes several log entries, or none, is recorded before it runs. A second record then
 * has its outcome, because the audit log is never rewritten.
 */
import { FndError } from '../../base/errors.ts'
import type { Audit } from '../../store/state/kinds/access/audit.ts'
import type { Auditor } from './auditor.ts'

/** The summary of the first record of work that gets a second one in any case. */
export const startedSummary = 'started'

export class RecordedWork {
  readonly #auditor: Pick<Auditor, 'recordOutcome'>
  #first: Audit | undefined

  /** `first` is undefined if that record could not be written, and then none follows. */
  constructor(auditor: Pick<Auditor, 'recordOutcome'>, first: Audit | undefined) {
    this.#auditor = auditor
    this.#first = first
  }

  done(remark?: string): Promise<void> {
    return this.#end(remark === undefined ? 'done' : `done (${remark})`)
  }

  /** Records only the code of an error, because its message may quote a secret. */
  failed(cause?: unknown): Promise<void> {
    return this.#end(cause instanceof FndError ? `failed (${cause.code})` : 'failed')
  }

  /** Only the first outcome counts. */
  async #end(outcome: string): Promise<void> {
    const first = this.#first
    if (first === undefined) return
    this.#first = undefined
    const subject = first.summary === startedSummary ? '' : first.summary
    await this.#auditor.recordOutcome(first, `${outcome} ${subject}`.trim())
  }
}
