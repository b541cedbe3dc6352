import { buffers } from '../src/base/buffers.ts'

/** Gives the process's budget of buffers this size, until the result is disposed. */
export function limitBuffers(bytes: number): Disposable {
  buffers.setLimit(bytes)
  return { [Symbol.dispose]: () => buffers.setLimit(256 * 2 ** 20) }
}
