import { closeSync, openSync } from 'node:fs'

/** A thread needs two, and connections may take some while it starts. Windows has no such limit. */
const spareFilesMin = process.platform === 'win32' ? 0 : 32

/** Bun ends the whole process if a new thread gets no file descriptor, so this throws instead. */
export function startThread(url: string, options?: WorkerOptions): Worker {
  using probes = new DisposableStack()
  for (let count = 0; count < spareFilesMin; count += 1) {
    probes.adopt(openSync('/dev/null', 'r'), closeSync)
  }
  probes.dispose()
  return new Worker(url, options)
}

/** Whether `startThread` may succeed later, when descriptors are free again. */
export function isOutOfFiles(cause: unknown): boolean {
  return ['EMFILE', 'ENFILE'].includes(Object(cause).code)
}
