import type { Token } from '../../store/state/kinds/tokens.ts'
import type { Tokens } from './tokens.ts'

/** Breaks the stream when its token is no longer valid. */
export function whileValid(tokens: Tokens, token: Token, body: ReadableStream<Uint8Array>) {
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
    const error = isOver ? undefined : tokens.errorOf(token)
    if (error === undefined) return
    end(error)
    controller.error(error)
  }
  return new ReadableStream<Uint8Array>({
    start(controller) {
      unwatch = tokens.watch(() => check(controller))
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
