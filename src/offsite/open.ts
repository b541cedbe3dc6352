/** Wires off-site backups. Their code is loaded on first use, and their timer runs if enabled. */

import { contain, every } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { SingleFlight } from '../base/serial.ts'
import { sleep, withTimeout } from '../base/time/wait.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { Offsite } from '../model/offsite.ts'
import type { QueueHold } from './hold.ts'
import type { OffsiteCluster } from './job.ts'
import { jobMethod, progressMethod, wasDownMethod } from './methods.ts'
import type { OffsiteService, Service } from './service.ts'
import { deadlineMsOf, offsiteWarnings } from './warnings.ts'

export interface OffsiteDeps {
  readonly cluster: OffsiteCluster
  readonly hold: QueueHold
  readonly log: Logger
  readonly metrics: Metrics
  readonly lifecycle: { readonly isStopping: boolean }
}

export interface LazyOffsite extends AsyncDisposable {
  load(): Promise<OffsiteService>
}

const operation = 'scheduling off-site backups'
const checkMs = 5000
const waitingCheckMs = 100
const stopMsMax = 5000

export function openOffsite(deps: OffsiteDeps): LazyOffsite {
  const { cluster, hold, log, lifecycle } = deps
  const { store, clock, handlers } = cluster
  let service: Service | undefined
  let timer: Disposable | undefined
  let isClosed = false
  const load = async (): Promise<Service> => {
    const { Service } = await import('./service.ts')
    service ??= new Service(cluster, hold, log, () => isClosed || lifecycle.isStopping)
    return service
  }
  const checks = new SingleFlight(async () => {
    do {
      if (isClosed) return
      hold.advance()
      const { runner } = await load()
      runner.check()
      if (hold.isWaiting) await sleep(clock, waitingCheckMs)
    } while (hold.isWaiting)
  })
  const followRow = (): void => {
    if (!isClosed && store.state.hasOffsite()) {
      hold.advance()
      timer ??= every(clock, operation, checkMs, () => checks.run())
    } else {
      hold.endWait()
      timer?.[Symbol.dispose]()
      timer = undefined
    }
    contain({ operation }, () => service?.runner.check())
  }
  store.onTable('offsite', followRow)
  followRow()
  if (hold.isWaiting) contain({ operation }, () => checks.run())
  handlers.register({
    calls: {
      ...jobMethod.serve(async request => (await load()).poll(request)),
      ...wasDownMethod.serve(({ atMs }) => ({ wasDown: hold.wasDownAt(atMs) })),
      ...progressMethod.serve(() => {
        const progress = service?.runner.progress
        return progress ? { progress } : {}
      }),
    },
  })
  addMonitoring(deps)
  return {
    load,
    async [Symbol.asyncDispose]() {
      isClosed = true
      if (timer !== undefined) hold.recordHeartbeat()
      timer?.[Symbol.dispose]()
      await withTimeout(clock, service?.runner.settle(), stopMsMax)
    },
  }
}

function addMonitoring({ cluster, metrics }: OffsiteDeps): void {
  const { store, state, clock, nodeId } = cluster
  const { clusterId } = store.identity
  cluster.problems.addForCluster(() => {
    const row = store.member.lead === nodeId ? state.offsite() : undefined
    if (row === undefined) return []
    return offsiteWarnings(row, {
      clusterId,
      isPaused: state.isQueuePaused(),
      nowMs: clock.nowMs(),
    })
  })
  const secondsOf = (msOf: (row: Offsite) => number) => () => {
    const row = state.offsite()
    return row === undefined ? [] : [{ value: msOf(row) / 1000 }]
  }
  metrics.add({
    name: 'fnd_offsite_timestamp_seconds',
    samples: secondsOf(({ report }) => report.savedMs),
  })
  metrics.add({
    name: 'fnd_offsite_deadline_timestamp_seconds',
    samples: secondsOf(deadlineMsOf),
  })
}
