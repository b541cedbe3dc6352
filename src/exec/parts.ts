import type { FndError } from '../base/errors.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { DockerRuntime } from './docker/open.ts'
import type { FnSpec } from './driver.ts'
import type { VolumeMount, VolumeSpec } from './files/volume.ts'
import type { Invocations } from './invocations.ts'
import type { Purpose } from './policy.ts'
import type { ProcessDriver } from './process/driver.ts'
import type { FunctionProbe } from './process/probe.ts'
import type { Runner } from './runner.ts'
import type { Specs } from './specs/specs.ts'
import type { Starter } from './start/starter.ts'
import type { StartOrder } from './start/steps.ts'

/** What features need to know about functions with a volume. Promises reject with `FndError`. */
export interface VolumeAccess {
  /** Undefined for a function without a volume, and 0 until its volume has been created. */
  homeOf(route: FnRoute): number | undefined
  /** Creates the volume if necessary, and returns its home, which is reachable. */
  requireHome(route: FnRoute): Promise<number>
  /** Whether the spec may run on this node now. */
  admits(spec: FnSpec): boolean
  /** Why the volume may not be used on this node now. `volume-busy` is temporary. */
  refusalOf(volume: VolumeSpec): FndError | undefined
  /** Set if the volume's node has been lost, or is this one and stops. */
  failureOf(route: FnRoute): FndError | undefined
  /** Why this node last stopped everything that mounts the volume. */
  whyClosed(route: FnRoute): string | undefined
  /**
   * On the volume's home node: runs a command of a new version, while the service is stopped under
   * its current and former names.
   */
  alone<T>(route: ReleaseRoute, run: (mount: VolumeMount) => Promise<T>): Promise<T>
}

/** A service as its deploy would leave it. */
export interface ReleaseRoute extends FnRoute {
  /** If the deploy renames the service, the names under which it still runs. */
  readonly formerNames?: readonly string[] | undefined
}

/** The parts that run code, which features build on. */
export interface ExecParts {
  readonly volumes: VolumeAccess
  readonly driver: ProcessDriver
  readonly docker: DockerRuntime
  readonly runner: Runner
  readonly invocations: Invocations
  readonly specs: Specs
  readonly probe: FunctionProbe
  readonly order: StartOrder
  readonly starter: Starter
  /** Whether the spec's containers keep running, because fnd stops only for an upgrade. */
  staysRunning(spec: FnSpec, purpose: Purpose): boolean
  newId(): string
}
