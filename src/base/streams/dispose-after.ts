/**
 * Disposes of `held` when the body has been read, or is dropped unread, which a generator would
 * not notice.
 */
export function disposeAfter(
  body: AsyncGenerator<Uint8Array>,
  held: AsyncDisposable,
): AsyncIterable<Uint8Array> {
  const finish = async (): Promise<IteratorResult<Uint8Array>> => {
    await body.return(undefined)
    await held[Symbol.asyncDispose]()
    return { done: true, value: undefined }
  }
  const next = async (): Promise<IteratorResult<Uint8Array>> => {
    try {
      const step = await body.next()
      return step.done === true ? await finish() : step
    } catch (cause) {
      await finish()
      throw cause
    }
  }
  return { [Symbol.asyncIterator]: () => ({ next, return: finish }) }
}
