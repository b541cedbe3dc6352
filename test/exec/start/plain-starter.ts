import type { Driver } from '../../../src/exec/driver.ts'
import { type ServiceDriver, Starter } from '../../../src/exec/start/starter.ts'
import { fetchCode } from '../../../src/exec/start/steps.ts'

/** A starter for tests of a runner without a node, whose functions need nothing but their code. */
export function starterOf(driver: Driver): Starter {
  return new Starter([driver as ServiceDriver], [fetchCode])
}
