/** Holds the watch of each volume from one frequent snapshot to the next. */
import { close } from 'node:fs'
import { backgroundClock } from '../../base/time/clock.ts'
import type { KeptWatch } from '../disk/capture.ts'

/** A longer gap means that the volume is idle, or no longer on this node. */
const keptMs = 90_000

export class KeptWatches implements Disposable {
  /** By the directory of the volume's epoch. */
  readonly #kept = new Map<string, { watch: KeptWatch; cancel: () => void }>()

  put(dir: string, watch: KeptWatch): void {
    this.#close(dir)
    this.#kept.set(dir, { watch, cancel: backgroundClock.after(keptMs, () => this.#close(dir)) })
  }

  /** The caller must close the watch, or put it back. */
  take(dir: string): KeptWatch | undefined {
    const kept = this.#kept.get(dir)
    this.#kept.delete(dir)
    kept?.cancel()
    return kept?.watch
  }

  [Symbol.dispose](): void {
    for (const dir of this.#kept.keys()) this.#close(dir)
  }

  #close(dir: string): void {
    const watch = this.take(dir)
    // Removing many marks takes too long for the event loop.
    if (watch !== undefined) close(watch.fd)
  }
}
