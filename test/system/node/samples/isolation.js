import { once } from 'node:events'
import { Session } from 'node:inspector/promises'
import util from 'node:util'
import v8 from 'node:v8'
import vm from 'node:vm'
import { Worker } from 'node:worker_threads'
import { defer, failure, sample } from './support/observe.js'

function start(source, options) {
  const worker = new Worker(source, { eval: true, ...options })
  defer(() => worker.terminate())
  return worker
}

const sendBack = value =>
  `import('node:worker_threads').then(w => w.parentPort.postMessage(${value}))`

export default sample({
  scriptTimeout: () => failure(() => vm.runInNewContext('for (;;) {}', {}, { timeout: 50 })),
  noCodeFromStrings: () =>
    failure(() =>
      vm.runInNewContext('eval("1")', {}, { contextCodeGeneration: { strings: false } }),
    ),
  emptyContext: () => vm.runInNewContext('[typeof process, typeof require, typeof fetch].join()'),
  threadError: () =>
    failure(once(start('throw Object.assign(new TypeError(), { code: "E1" })'), 'exit')),
  threadExitCode: () => once(start('process.exit(3)'), 'exit'),
  threadVariables: () =>
    once(start(sendBack('[process.env.A, process.env.PATH]'), { env: { A: '1' } }), 'message'),
  async busyThreadStops() {
    const worker = start(`${sendBack(1)}.then(() => { for (;;) {} })`)
    await once(worker, 'message')
    return worker.terminate()
  },
  threadMemoryLimit() {
    const source = 'globalThis.kept = Array.from({ length: 1e6 }, (_, index) => ({ index }))'
    return failure(once(start(source, { resourceLimits: { maxOldGenerationSizeMb: 8 } }), 'exit'))
  },
  serializedBytes: () => v8.serialize({ a: 1 }).subarray(0, 1).toString('hex'),
  storedByNode: () => v8.deserialize(Buffer.from('ff0f6f22016149027b01', 'hex')),
  async heapProfiler() {
    const session = new Session()
    session.connect()
    defer(() => session.disconnect())
    return session.post('HeapProfiler.enable')
  },
  serializer: () => new v8.Serializer().releaseBuffer().length,
  seaModule: () => typeof process.getBuiltinModule('node:sea'),
  transferableSignal: () => typeof util.transferableAbortSignal,
})
