import { afterAll } from 'bun:test'

/** Disposes of a resource after the last test of the file, or of the enclosing `describe`. */
export function shared<T extends Disposable | AsyncDisposable>(resource: T): T {
  afterAll(async () => {
    await using _ = resource
  })
  return resource
}
