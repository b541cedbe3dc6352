/** An intake whose every submission passes through one function, to be traced and counted. */
import { type Accepted, Intake, type IntakeDeps, type Submission } from './intake.ts'

export type Submit = (submissions: readonly Submission[]) => Promise<readonly Accepted[]>
export type Around = (submissions: readonly Submission[], submit: Submit) => ReturnType<Submit>

export class ObservedIntake extends Intake {
  readonly #around: Around

  constructor(deps: IntakeDeps, around: Around) {
    super(deps)
    this.#around = around
  }

  override async submit(submission: Submission): Promise<Accepted> {
    const submit: Submit = async ([one = submission]) => [await super.submit(one)]
    return (await this.#around([submission], submit))[0] as Accepted
  }

  override submitAll(submissions: readonly Submission[]): Promise<readonly Accepted[]> {
    return this.#around(submissions, all => super.submitAll(all))
  }
}
