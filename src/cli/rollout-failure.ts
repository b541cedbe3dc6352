import { CliError } from '../base/cli-error.ts'
import type { RolloutStatus } from '../wire/versions.ts'

/** The change is stored, but these functions do not start with it. */
export class RolloutFailure extends CliError {
  readonly failed: readonly RolloutStatus[]

  constructor(message: string, hint: string, failed: readonly RolloutStatus[]) {
    super('failed', message, { hint })
    this.failed = failed
  }
}
