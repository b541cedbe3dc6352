import type { FndError } from '../../base/errors.ts'

/** Follows a credential after it was accepted. */
export interface Validity {
  /** Why it cannot be used now; undefined if it can. */
  error(): FndError | undefined
  /** Calls `watcher` whenever it may have become invalid. Returns an unsubscriber. */
  watch(watcher: () => void): () => void
}

/** Breaks the stream when its token is no longer valid. */
export function whileValid(validity: Validity, body: ReadableStream<Uint8Array>) {
  const reader = body.getReader()
  let unwatch = (): void => undefined
  let isOver = false
  const end = (reason?: unknown) => {
    isOver = true
    unwatch()
    // A source that has failed has nothing left to cancel.
    reader.cancel(reason).catch(() => undefined)
  }
  const check = (controller: ReadableStreamDefaultController<Uint8Array>) => {
    const error = isOver ? undefined : validity.error()
    if (error === undefined) return
    end(error)
    controller.error(error)
  }
  return new ReadableStream<Uint8Array>({
    start(controller) {
      unwatch = validity.watch(() => check(controller))
    },
    async pull(controller) {
      const { done, value } = await reader.read().catch(error => {
        end(error)
        throw error
      })
      check(controller)
      if (isOver) return
      if (!done) return controller.enqueue(value)
      end()
      controller.close()
    },
    cancel: end,
  })
}
