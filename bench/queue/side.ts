/** A queue under test, and the closed loop of clients that drives every side in the same way. */
import { quantile } from '../figures.ts'

export const payload = 'x'.repeat(1024)

/** Resolves when the queue has confirmed one message. */
export type Publish = () => Promise<unknown>

export interface Side extends AsyncDisposable {
  readonly name: string
  /** Client `at`, with a connection of its own. Its messages are only `kept`, or `run` as well. */
  client(at: number, mode: 'kept' | 'run'): Promise<Publish>
  /** Resolves when all that was published to be run has been, and that is recorded. */
  drained(): Promise<void>
}

export async function drive(side: Side, mode: 'kept' | 'run', clients: number, durationMs: number) {
  const publishers: Publish[] = []
  for (let at = 0; at < clients; at++) publishers.push(await side.client(at, mode))
  await Promise.all(publishers.map(publish => publish()))
  await side.drained()
  const times: number[] = []
  const startMs = performance.now()
  const loop = async (publish: Publish) => {
    for (let fromMs = startMs; fromMs < startMs + durationMs; fromMs = performance.now()) {
      await publish()
      times.push(performance.now() - fromMs)
    }
  }
  await Promise.all(publishers.map(loop))
  if (mode === 'run') await side.drained()
  return {
    perSecond: (times.length * 1000) / (performance.now() - startMs),
    p99Ms: quantile(times, 0.99),
  }
}

/** Tries until a server that is starting takes it. */
export async function patiently<T>(attempt: () => Promise<T>): Promise<T> {
  for (const endMs = performance.now() + 180_000; ; await Bun.sleep(200)) {
    try {
      return await attempt()
    } catch (error) {
      if (performance.now() > endMs) throw error
    }
  }
}
