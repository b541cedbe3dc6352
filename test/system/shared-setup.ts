/** Servers that tests share, although one of the tests leaves them unusable. */
import { afterAll, beforeEach } from 'bun:test'

const hookMs = 240_000

interface SharedSetup {
  /** Makes the next test, if there is one, start with a new setup. */
  discardAfterTest(): void
}

/** Registers the hooks in the current file or `describe` block. */
export function shareSetup(setUp: (resources: AsyncDisposableStack) => Promise<void>): SharedSetup {
  let resources = new AsyncDisposableStack()
  let ready: Promise<void> | undefined

  async function replace(): Promise<void> {
    await resources.disposeAsync()
    resources = new AsyncDisposableStack()
    await setUp(resources)
  }

  beforeEach(() => {
    ready ??= replace()
    return ready
  }, hookMs)
  afterAll(() => resources.disposeAsync(), hookMs)
  return {
    discardAfterTest() {
      ready = undefined
    },
  }
}
