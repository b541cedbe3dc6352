/** Opens the history and tracing, and offers the hooks through which both observe calls. */

import { FndError } from '../../base/errors.ts'
import { trustSystemCas } from '../../base/system-cas.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { CallObserver } from '../../exec/observers.ts'
import { Exceptions } from '../../logs/exceptions/exceptions.ts'
import type { Around } from '../../queue/observed-intake.ts'
import type { Tracing } from '../../tracing/tracing.ts'
import { type HistoryNode, type HistoryNodeDeps, openHistory } from './history.ts'

export interface Monitoring extends AsyncDisposable {
  readonly history: HistoryNode
  readonly exceptions: Exceptions
  /** Undefined without a collector. */
  readonly tracing: Tracing | undefined
  readonly callObservers: readonly CallObserver[]
  readonly aroundIntake: Around
}

export async function openMonitoring(deps: HistoryNodeDeps): Promise<Monitoring> {
  const tracing = await openTracing(deps)
  deps.metrics.add({
    name: 'fnd_trace_spans_total',
    samples: () =>
      Object.entries(tracing?.counts ?? {}).map(([outcome, value]) => ({
        labels: { outcome },
        value,
      })),
  })
  const exceptions = new Exceptions({ clock: systemClock })
  const history = openHistory(deps, exceptions)
  return {
    exceptions,
    history,
    tracing,
    callObservers: tracing ? [history.recorder, tracing.runs] : [history.recorder],
    async aroundIntake(submissions, submit) {
      try {
        return await (tracing?.enqueue(submissions, submit) ?? submit(submissions))
      } catch (error) {
        if (error instanceof FndError) {
          for (const { fn } of submissions) history.recorder.notQueued(fn, error.code)
        }
        throw error
      }
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([history[Symbol.asyncDispose](), tracing?.[Symbol.asyncDispose]()])
    },
  }
}

async function openTracing({ config, log, cluster }: HistoryNodeDeps) {
  if (config.tracing === undefined) return undefined
  if (config.tracing.url.startsWith('https:')) await trustSystemCas()
  const { Tracing } = await import('../../tracing/tracing.ts')
  const { identity, routes } = cluster.store
  return new Tracing({
    config: config.tracing,
    log,
    node: { id: identity.nodeId, name: config.cluster.name, uuid: identity.uuid },
    appNameOf: appId => routes.appById(appId)?.name ?? appId,
  })
}
