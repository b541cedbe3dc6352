/**
 * Records the results of a backlog that is being slowed down. Its bursts are small, and a log entry
 * for each would cost the nodes more than the calls do, so the results wait for each other.
 */
import type { TimerClock } from '../../base/time/clock.ts'
import type { AttemptEnd } from '../../store/queue/commands.ts'
import { Batcher, endBytes } from '../batcher.ts'

const waitMs = 25

type RecordEnds = (ends: readonly AttemptEnd[]) => Promise<unknown>

interface Waiting extends PromiseWithResolvers<unknown> {
  readonly end: AttemptEnd
}

/** Returns a function like `record`, whose calls share log entries. */
export function recordingTogether(
  clock: Pick<TimerClock, 'after'>,
  record: RecordEnds,
): RecordEnds {
  const batcher = new Batcher<Waiting>({
    clock: { soon: flush => void clock.after(waitMs, flush) },
    send(batch, done) {
      const recorded = record(batch.map(({ end }) => end)).finally(done)
      for (const { resolve } of batch) resolve(recorded)
    },
    bytesOf: ({ end }) => endBytes(end),
    keyOf: () => '',
  })
  return ends => {
    const all = ends.map(end => ({ ...Promise.withResolvers(), end }))
    for (const one of all) batcher.add(one)
    return Promise.all(all.map(({ promise }) => promise))
  }
}
