/** A queue under test, and the closed loop of clients that drives every side in the same way. */
import { quantile } from '../figures.ts'

export const payload = 'x'.repeat(1024)

/** Resolves when the queue has confirmed one message. */
export type Publish = () => Promise<unknown>

export interface Side extends AsyncDisposable {
  readonly name: string
  /** Returns client `at`, with its own connection. Its messages are only `kept`, or also `run`. */
  client(at: number, mode: 'kept' | 'run'): Promise<Publish>
  /** Resolves when every message in mode `run` has run and its result is recorded. */
  waitUntilDrained(): Promise<void>
}

export async function drive(side: Side, mode: 'kept' | 'run', clients: number, durationMs: number) {
  const publishers: Publish[] = []
  for (let at = 0; at < clients; at++) publishers.push(await side.client(at, mode))
  await Promise.all(publishers.map(publish => publish()))
  await side.waitUntilDrained()
  const times: number[] = []
  const startMs = performance.now()
  const loop = async (publish: Publish) => {
    for (let fromMs = startMs; fromMs < startMs + durationMs; fromMs = performance.now()) {
      await publish()
      times.push(performance.now() - fromMs)
    }
  }
  await Promise.all(publishers.map(loop))
  if (mode === 'run') await side.waitUntilDrained()
  return {
    perSecond: (times.length * 1000) / (performance.now() - startMs),
    p99Ms: quantile(times, 0.99),
  }
}

/** Retries for up to three minutes, while a server is starting. */
export async function retryUntilStarted<T>(attempt: () => Promise<T>): Promise<T> {
  for (const endMs = performance.now() + 180_000; ; await Bun.sleep(200)) {
    try {
      return await attempt()
    } catch (error) {
      if (performance.now() > endMs) throw error
    }
  }
}
