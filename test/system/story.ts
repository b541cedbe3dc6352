/** A story is one test whose steps build on each other. */

/** Below the runner's limit for a whole file. */
export const storyMs = 840_000

type Step = () => unknown

interface StepHooks {
  readonly beforeEach?: Step
  readonly afterEach?: Step
}

export async function runSteps(steps: readonly Step[], hooks: StepHooks = {}): Promise<void> {
  for (const step of steps) {
    // A timeout has no stack trace, so only this line shows where the story stopped.
    console.error(`step: ${step.name}`)
    await hooks.beforeEach?.()
    await step()
    await hooks.afterEach?.()
  }
}
