/** Runs random sequences with fast-check, shrinks one that fails, and replays a given one. */
import * as fc from 'fast-check'
import type { Difference } from './compare.ts'
import { DifferenceError, Operator, type OperatorOptions } from './operator.ts'
import { labelOf, randomSteps, type Step } from './steps.ts'

export interface Sequence {
  /** Whether the nodes start with the former release. */
  readonly startsOld: boolean
  readonly steps: readonly Step[]
}

export interface Failure extends Sequence {
  /** Empty if the operator itself could not go on. */
  readonly differences: readonly Difference[]
  /** The differences, and the output of the last step's commands. */
  readonly report: string
}

export interface RunOptions extends OperatorOptions {
  /** Called after each step that has passed. */
  readonly onStep?: (label: string, elapsedMs: number, step?: Step, transcript?: string) => void
}

export interface ExploreOptions extends RunOptions {
  readonly seed: number
  /** How many steps to take in all. Skipped ones do not count. */
  readonly steps: number
  readonly shrinkMs: number
  /** Limits the steps to these choices of `steps.ts`. */
  readonly only?: readonly string[] | undefined
}

/** About half of the chosen steps are skipped, and a sequence has half of this on average. */
const choicesMax = 160

/** One sequence on a site of its own. */
class Run {
  readonly taken: Step[] = []
  readonly #operator: Operator
  readonly #options: RunOptions
  readonly #startsOld: boolean
  readonly #stepsMax: number

  constructor(options: RunOptions, startsOld: boolean, stepsMax = Number.POSITIVE_INFINITY) {
    const formerProgram = startsOld ? options.formerProgram : undefined
    this.#operator = new Operator({ ...options, formerProgram })
    this.#options = options
    this.#startsOld = startsOld
    this.#stepsMax = stepsMax
  }

  allows(step: Step): boolean {
    return this.taken.length < this.#stepsMax && this.#operator.allows(step)
  }

  async take(step: Step): Promise<void> {
    this.taken.push(step)
    const startedMs = performance.now()
    await this.#operator.take(step)
    const transcript = this.#operator.site.describeTranscript()
    this.#options.onStep?.(labelOf(step), performance.now() - startedMs, step, transcript)
  }

  async follow(commands: Iterable<fc.AsyncCommand<Run, undefined>>): Promise<Failure | undefined> {
    const operator = this.#operator
    try {
      await using _ = operator
      const startedMs = performance.now()
      await operator.start()
      this.#options.onStep?.('(a new site)', performance.now() - startedMs)
      await fc.asyncModelRun(() => ({ model: this, real: undefined }), commands)
      return undefined
    } catch (cause) {
      const isDifference = cause instanceof DifferenceError
      const message = isDifference ? cause.message : Bun.inspect(cause)
      return {
        startsOld: this.#startsOld,
        steps: this.taken,
        differences: isDifference ? cause.differences : [],
        report: `${message}\n${operator.site.describeTranscript()}`,
      }
    }
  }
}

class StepCommand implements fc.AsyncCommand<Run, undefined> {
  readonly #step: Step

  constructor(step: Step) {
    this.#step = step
  }

  check(run: Readonly<Run>): boolean {
    return run.allows(this.#step)
  }

  run(run: Run): Promise<void> {
    return run.take(this.#step)
  }
}

export function replay(options: RunOptions, { startsOld, steps }: Sequence) {
  return new Run(options, startsOld).follow(steps.map(step => new StepCommand(step)))
}

/** Returns the shortest failure that was found in time. A third of the sequences start old. */
export async function explore(options: ExploreOptions): Promise<Failure | undefined> {
  const commands = fc.commands<Run, undefined, false>(
    [randomSteps(options.setup, options.only).map(step => new StepCommand(step))],
    { maxCommands: choicesMax, size: 'max' },
  )
  let stepsLeft = options.steps
  let failure: Failure | undefined
  let shrinkEndMs = 0
  for (let round = 0; stepsLeft > 0 && failure === undefined; round++) {
    const startsOld = options.formerProgram !== undefined && round % 3 === 1
    const property = fc.property(commands, async sequence => {
      if (failure === undefined) {
        const run = new Run(options, startsOld, stepsLeft)
        failure = await run.follow(sequence)
        stepsLeft -= run.taken.length
        shrinkEndMs = performance.now() + options.shrinkMs
        return failure === undefined
      }
      if (performance.now() >= shrinkEndMs) return true
      const shorter = await new Run(options, startsOld, failure.steps.length).follow(sequence)
      // Another kind of difference would hide the one that was found.
      const isSame = shorter?.differences[0]?.subject === failure.differences[0]?.subject
      if (shorter === undefined || !isSame) return true
      failure = shorter
      return false
    })
    // The default plugin would throw, but the caller reports `failure` itself.
    const plugins = { noDefaultPlugins: true, plugins: [fc.unbiased()] }
    await fc.assert(property, { seed: options.seed * 1000 + round, numRuns: 1, ...plugins })
  }
  return failure
}

export function describeFailure({ setup, seed }: ExploreOptions, failure: Failure): string {
  const { startsOld, steps, report } = failure
  return [
    `The operator found a difference with seed ${seed}, after these steps:`,
    ...steps.map(step => `  ${JSON.stringify(step)}`),
    report,
    'To replay them:',
    `npm run operator -- --sites ${setup.workload}:${setup.nodes} --replay ` +
      `'${JSON.stringify({ startsOld, steps })}'`,
  ].join('\n')
}
