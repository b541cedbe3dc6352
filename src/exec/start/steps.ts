/** The one list of what happens before any process of an app starts. */

import { FndError } from '../../base/errors.ts'
import type { ServerGraph } from '../../model/services/order.ts'
import { processTypeOf } from '../../model/services/process-name.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { FnSpec, FormerVersion, Site, StartSpec } from '../driver.ts'
import type { VolumeMount } from '../files/volume.ts'
import type { NodeMemory } from '../memory/node-memory.ts'
import { type FileSource, fetchFiles, moveSecretsToFiles } from './files.ts'
import { reserveWhenFree } from './memory-wait.ts'
import type { Step } from './starter.ts'

type Connect = (spec: StartSpec) => Promise<StartSpec>

/** Keeps servers, which are services with a private port, running for as long as their clients. */
export interface StartOrder {
  /** The name of a server that has to start first; undefined if there is none. */
  serverAwaitedBy(spec: FnSpec, process?: string): string | undefined
  /** Resolves when no server is awaited. Rejects with `FndError` if `signal` is aborted first. */
  waitForServers(spec: StartSpec, signal: AbortSignal): Promise<void>
  /** On a node that stops or drains: resolves when the clients that leave it have stopped. */
  waitForClients(spec: FnSpec): Promise<void>
  /** The servers that each function of the app may use while it runs. */
  serversInApp(appId: string): ServerGraph<{ readonly route: FnRoute }>
}

export interface StepDeps {
  readonly bundles: FileSource
  /** `memory` and `order` are functions, because both are built after the steps. */
  readonly memory: () => NodeMemory
  readonly order: () => Pick<StartOrder, 'waitForServers'>
  readonly mountVolume: (spec: FnSpec, mayWait: boolean) => Promise<VolumeMount>
  /** Throws `FndError` if the app's rows are damaged, or if the node is in safe mode. */
  readonly checkNode: (spec: FnSpec) => void
  /** The URL of this node for the process. Undefined if the node stops before it listens. */
  readonly ownUrlFor: (spec: FnSpec) => Promise<string | undefined>
  readonly siteOf: (spec: FnSpec, hosts: readonly string[] | undefined) => Site
  readonly formerVersionOf: (spec: StartSpec, isCompared: boolean) => FormerVersion | undefined
  readonly decryptSecrets: (spec: FnSpec) => FnSpec['env']
  readonly connectRedis: Connect
  readonly connectPorts: Connect
  readonly connectNetwork: Connect
  readonly logs: StartLogs
}

/** Disposing of a method's result closes the log. */
export interface StartLogs {
  open(id: string, spec: StartSpec, callId: string | undefined): Disposable
  /** Holds the output back, and stores it at the end only if `hasFailed`. */
  openTrial(id: string, spec: StartSpec, hasFailed: () => boolean): Disposable
}

export function startStepsOf(deps: StepDeps): Step[] {
  return [
    fetchCode,
    fetchFiles(deps.bundles),
    waitForServers(deps),
    reserveMemory(deps),
    mountVolume(deps),
    checkNode(deps),
    addAddresses(deps),
    addFormerVersion(deps),
    // Only the drivers see decrypted secrets.
    { run: spec => ({ ...spec, env: deps.decryptSecrets(spec) }) },
    moveSecretsToFiles,
    { run: deps.connectRedis },
    // This step resolves references to ports in the config and in the secrets.
    { run: deps.connectPorts },
    { run: deps.connectNetwork },
    openLog(deps),
  ]
}

export const fetchCode: Step = {
  isWait: true,
  async run(spec, { driver }) {
    await driver.prepare(spec)
    return spec
  },
}

function waitForServers({ order }: StepDeps): Step {
  return {
    isWait: true,
    async run(spec, { policy, request }) {
      const runsOnce = spec.purpose === 'release' && spec.service?.runsOnce
      if (policy.waitsForServers || runsOnce) await order().waitForServers(spec, request.signal)
      return spec
    },
  }
}

/** The instance of a function is not measured, because the pool has reserved its whole limit. */
function reserveMemory({ memory }: StepDeps): Step {
  return {
    isWait: true,
    async run(spec, { request, resources }) {
      const { reservation, memoryWait, signal } = request
      if (reservation !== undefined) return reservation.measure(spec)
      if (memoryWait === undefined) return spec
      spec.progress?.waitFor({ what: 'memory' })
      const type = processTypeOf(spec.process)
      const own = await reserveWhenFree({ ...memoryWait, memory: memory(), spec, type, signal })
      resources.use(own)
      if (signal.aborted) throw new FndError('init-failed', { detail: 'the start was cancelled' })
      return own.measure(spec)
    },
  }
}

/** Whatever gets a mount then starts through the volume's gate, which admits one version. */
function mountVolume(deps: StepDeps): Step {
  return {
    async run(spec, { request, policy }) {
      if (spec.volume === undefined) return spec
      const mount = request.mount ?? (await deps.mountVolume(spec, policy.waitsForVolume))
      return { ...spec, mount }
    },
  }
}

function checkNode(deps: StepDeps): Step {
  return {
    run(spec) {
      deps.checkNode(spec)
      return spec
    },
  }
}

function addAddresses({ ownUrlFor, siteOf }: StepDeps): Step {
  return {
    async run(spec, { request }) {
      const url = await ownUrlFor(spec)
      const env = url === undefined ? spec.env : { FND_URL: url, ...spec.env }
      return { ...spec, env, site: () => siteOf(spec, request.hosts) }
    },
  }
}

function addFormerVersion({ formerVersionOf }: StepDeps): Step {
  return {
    run: (spec, { request }) => ({
      ...spec,
      formerVersion: formerVersionOf(spec, request.isCompared === true),
    }),
  }
}

export function openLog({ logs }: Pick<StepDeps, 'logs'>): Step {
  return {
    runsAtTakeOver: true,
    run(spec, start) {
      const { request, policy, resources } = start
      if (policy.log === 'always') resources.use(logs.open(request.id, spec, request.callId))
      else if (policy.log === 'if-start-fails' && !request.isProbe)
        resources.use(logs.openTrial(request.id, spec, () => !start.hasStarted))
      return spec
    },
  }
}
