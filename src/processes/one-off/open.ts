/** Wires `fnd exec`. Its code is loaded when this node first gets such a request. */
import type { Metrics } from '../../metrics/metrics.ts'
import type { ExecInput, ExecRequest } from '../../wire/exec.ts'
import type { OneOffDeps } from './dispatch.ts'
import { execInputMethod, execStartMethod } from './methods.ts'
import { Pace } from './pace.ts'

/** Both reject with `FndError`. */
export interface OneOffs {
  /** Resolves with lines of `ExecEvent`. Cancelling them stops the command. */
  start(request: ExecRequest): Promise<ReadableStream<Uint8Array>>
  /** Resolves with the number of bytes accepted so far. */
  send(fnId: string, id: string, input: ExecInput): Promise<number>
}

/** It stops before the listeners, so that callers still learn why their commands end. */
export function openOneOffs(
  given: Omit<OneOffDeps, 'running' | 'pace'>,
  metrics: Metrics,
): OneOffs & { stop(): Promise<void> } {
  const deps: OneOffDeps = { ...given, running: new Map(), pace: new Pace() }
  const load = () => import('./dispatch.ts')
  const send: OneOffs['send'] = async (...args) => (await load()).send(deps, ...args)
  deps.handlers.register({
    downloads: execStartMethod.serve(async request => (await load()).servePeer(deps, request)),
    calls: execInputMethod.serve(({ head, body }) => send(head.fnId, head.id, body)),
  })
  metrics.add({
    name: 'fnd_exec_commands',
    samples: () => [{ value: deps.running.size }],
  })
  return {
    start: async request => (await load()).start(deps, request),
    send,
    async stop() {
      await Promise.all(Array.from(deps.running.values(), one => one.stop('its node is stopping')))
    },
  }
}
