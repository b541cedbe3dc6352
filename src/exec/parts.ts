import type { FnRoute } from '../store/state/state.ts'
import type { DockerRuntime } from './docker/open.ts'
import type { Invocations } from './invocations.ts'
import type { ProcessDriver } from './process/driver.ts'
import type { FunctionProbe } from './process/probe.ts'
import type { Runner } from './runner.ts'
import type { ServiceProcess } from './service/service-process.ts'
import type { CommandOptions } from './service/services.ts'
import type { Specs } from './specs/specs.ts'

/** The parts that run code, which features build on. */
export interface ExecParts {
  readonly driver: ProcessDriver
  readonly docker: DockerRuntime
  readonly runner: Runner
  readonly invocations: Invocations
  readonly specs: Specs
  readonly probe: FunctionProbe
  /**
   * Starts a process type of a web service, without a port, and logs its output as the function's,
   * unless it is a one-off command. Reserves no memory in the pool. Rejects with `FndError`.
   */
  startProcess(
    route: FnRoute,
    type: string,
    options?: Partial<CommandOptions>,
  ): Promise<ServiceProcess>
}
