import type { Logger } from '../base/log.ts'
import type { LineWriter } from '../base/streams/json-lines.ts'
import type { PeerHandlerRegistry } from '../cluster/link/handlers.ts'
import type { GatherResult } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Trials } from '../cluster/trials.ts'
import type { Exit } from '../exec/driver.ts'
import type { ExecParts } from '../exec/parts.ts'
import type { CommandInput } from '../exec/process/stdio.ts'
import type { LogSource } from '../logs/local/log-line.ts'
import type { CallOutput } from '../logs/local/output.ts'
import type { ServiceManifest } from '../model/manifests/service.ts'
import type { App, Fn } from '../model/objects.ts'
import type { ProcessCounts } from '../model/settings/setting-types.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { ReleaseEvent } from '../wire/deploys.ts'
import type { CommandGate } from './moves/command-gate.ts'

/** The app and its services with a `release` command, as the deploy would leave them. */
export interface ReleasePlan {
  readonly app: App
  readonly fns: readonly Fn[]
  readonly renamed?: readonly [former: Fn, successor: Fn][]
}

/** Returns the last event, which the caller writes. The caller must hold the app's lock. */
export type RunReleases = (
  plan: ReleasePlan,
  writer: LineWriter<ReleaseEvent>,
) => Promise<Extract<ReleaseEvent, { event: 'done' | 'failed' }>>

export interface RunningRelease {
  readonly fn: string
  readonly node: number
  /** The command was told to stop, and has not stopped yet. */
  readonly isAborted: boolean
}

/** Both methods take the name of an app, and return its release commands on all nodes. */
export interface ReleaseControl {
  list(app: string): Promise<GatherResult<readonly RunningRelease[]>>
  abort(app: string): Promise<GatherResult<readonly RunningRelease[]>>
}

export interface ProcessesDeps {
  /** Changes with functions, processes and nodes. Without it, every round checks everything. */
  readonly revision?: () => string
  readonly cluster: ClusterParts
  readonly handlers: PeerHandlerRegistry
  readonly exec: ExecParts & {
    readonly output: CallOutput
    logSourceOf(fnId: string): LogSource | undefined
  }
  readonly queries: {
    nodesFor: Trials['nodesFor']
  }
  readonly scheduled?: {
    callOf(fnId: string): string | undefined
    holdBack(fnId: string): Disposable
  }
  readonly commandGate: CommandGate
  readonly log: Logger
  readonly isDraining: () => boolean
}

/** The current version of a service that has process types to keep running. */
export interface Formation {
  /** During a rollout, this is the old version until the workers are switched. */
  readonly route: FnRoute
  readonly manifest: ServiceManifest
  readonly counts: ProcessCounts
}

export type CommandResult =
  /** `stopReason` is set if the gate of its volume has stopped it. */
  | { readonly exit: Exit; readonly stopReason?: string | undefined }
  /** Why it has no exit code, to follow "because". `isPlanned` means that fnd has caused that. */
  | { readonly cutOff: string; readonly isPlanned?: boolean }

/** A one-off or scheduled command, in a sandbox or container of its own or in a running one. */
export interface StartedCommand {
  readonly input?: CommandInput
  /** Resolves when its processes are gone. */
  readonly ended: Promise<CommandResult>
  /** SIGTERM, then SIGKILL after `graceMs`. Resolves when its processes are gone. */
  stop(graceMs: number): Promise<void>
}
