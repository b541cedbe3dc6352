/** Wires `fnd exec` and `fnd enter`. Their code is loaded at this node's first such request. */
import type { Metrics } from '../../metrics/metrics.ts'
import type { EnterRequest, ExecInput, ExecRequest } from '../../wire/exec.ts'
import type { OneOffDeps } from './dispatch.ts'
import { containersMethod, enterMethod, execInputMethod, execStartMethod } from './methods.ts'
import { Pace } from './pace.ts'

/** The methods reject with `FndError`. */
export interface OneOffs {
  /** Resolves with lines of `ExecEvent`. Cancelling them stops the command. */
  start(request: ExecRequest): Promise<ReadableStream<Uint8Array>>
  /** Like `start`, in the container that serves. */
  enter(request: EnterRequest): Promise<ReadableStream<Uint8Array>>
  /** Resolves with the number of bytes accepted so far. */
  send(fnId: string, id: string, input: ExecInput): Promise<number>
}

/** This part stops before the listeners, so that callers still learn why their commands end. */
export function openOneOffs(
  given: Omit<OneOffDeps, 'running' | 'pace' | 'closed'>,
  metrics: Metrics,
): OneOffs & { stop(): Promise<void> } {
  const closing = new AbortController()
  const deps: OneOffDeps = {
    ...given,
    running: new Map(),
    pace: new Pace(),
    closed: closing.signal,
  }
  const load = () => import('./dispatch.ts')
  const send: OneOffs['send'] = async (...args) => (await load()).send(deps, ...args)
  deps.handlers.register({
    downloads: {
      ...execStartMethod.serve(async request => {
        const { downloadOf, startHere } = await load()
        return downloadOf(await startHere(deps, request))
      }),
      ...enterMethod.serve(async request => {
        const { downloadOf, enterHere } = await load()
        return downloadOf(await enterHere(deps, request))
      }),
    },
    calls: {
      ...execInputMethod.serve(({ head, body }) => send(head.fnId, head.id, body)),
      ...containersMethod.serve(async request =>
        (await import('../enter/containers.ts')).reportHere(deps, request),
      ),
    },
  })
  metrics.add({
    name: 'fnd_exec_commands',
    samples: () => [{ value: deps.running.size }],
  })
  return {
    start: async request => (await load()).start(deps, request),
    enter: async request => (await load()).enter(deps, request),
    send,
    async stop() {
      closing.abort()
      await Promise.all(Array.from(deps.running.values(), one => one.stop('its node is stopping')))
    },
  }
}
