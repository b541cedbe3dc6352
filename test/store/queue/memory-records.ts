/** The queue's records in memory. A crash keeps only completed writes. */
import type { FndError } from '../../../src/base/errors.ts'
import type { QueueRecords, RecordWrite } from '../../../src/store/queue/ports.ts'

export class MemoryRecords implements QueueRecords {
  readonly rows = new Map<string, Uint8Array>()
  /** Completes the write in progress, with or without an error. */
  finish: ((error?: FndError) => void) | undefined

  get(key: string): Uint8Array | undefined {
    return this.rows.get(key)
  }

  keys(from: string, start: string, max: number): readonly string[] {
    const all = [...this.rows.keys()].filter(key => key >= from).sort()
    const end = all.findIndex(key => !key.startsWith(start))
    return (end < 0 ? all : all.slice(0, end)).slice(0, max)
  }

  write({ removed, put }: RecordWrite, done: (error: FndError | undefined) => void): void {
    this.finish = error => {
      this.finish = undefined
      if (error === undefined) {
        for (const key of removed) this.rows.delete(key)
        for (const [key, record] of put) this.rows.set(key, record.slice())
      }
      done(error)
    }
  }

  async close(): Promise<void> {}
}
