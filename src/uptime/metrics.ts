/** Presents the states of services as a metric. */

import { SingleFlight } from '../base/serial.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import { isTrouble } from '../model/services/state.ts'
import type { WireService } from '../wire/services.ts'
import type { ServiceStates } from './services.ts'

const peerWaitMs = 250

export class ServiceMetrics {
  readonly #refresh: SingleFlight<void>
  #states: readonly WireService[] = []

  /** One series for all kinds of trouble, so that an alert outlasts a change between them. */
  readonly series = {
    name: 'fnd_service_down',
    samples: async () => (await this.states()).map(one => sampleOf(one, isTrouble(one))),
  } as const

  readonly finishedSeries = {
    name: 'fnd_service_finished',
    samples: async () => (await this.states()).map(one => sampleOf(one, one.state === 'finished')),
  } as const

  constructor(services: Pick<ServiceStates, 'list'>) {
    this.#refresh = new SingleFlight(async () => {
      this.#states = await services.list()
    })
  }

  /** A scrape must not wait for a frozen peer, and gets the previous states instead. */
  async states(): Promise<readonly WireService[]> {
    await withTimeout(systemClock, this.#refresh.run(), peerWaitMs)
    return this.#states
  }
}

function sampleOf(
  one: WireService,
  isSet: boolean,
): { labels: Record<string, string>; value: number } {
  const [app = '', fn = ''] = one.function.split('/')
  return { labels: { app, fn, type: one.type }, value: Number(isSet) }
}
