/** Counts, by app, the messages that wait to be sent to a peer or to be delivered from one. */
import { mebibyte } from '../../base/parse/size.ts'

/** Above this, the app's publishers wait. */
const busyBytes = 2 * mebibyte
/** Scripts cannot wait, so above these a busy app's messages are dropped. */
const appBytesMax = 64 * mebibyte
const totalBytesMax = 128 * mebibyte

export class MessageBacklog {
  readonly #byApp = new Map<string, number>()
  #totalBytes = 0

  get busyApps(): string[] {
    return [...this.#byApp.keys()].filter(appId => this.isBusy(appId))
  }

  isBusy(appId: string): boolean {
    return (this.#byApp.get(appId) ?? 0) > busyBytes
  }

  /** Returns false if the message must be dropped. */
  add(appId: string, bytes: number): boolean {
    const before = this.#byApp.get(appId) ?? 0
    if (before > (this.#totalBytes > totalBytesMax ? busyBytes : appBytesMax)) return false
    this.#byApp.set(appId, before + bytes)
    this.#totalBytes += bytes
    return true
  }

  remove(appId: string, bytes: number): void {
    const left = (this.#byApp.get(appId) ?? 0) - bytes
    if (left > 0) this.#byApp.set(appId, left)
    else this.#byApp.delete(appId)
    this.#totalBytes -= bytes
  }
}
