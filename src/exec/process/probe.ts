/**
 * Starts and calls a built-in function the way a deployed one runs: it is unpacked by the bundle
 * store and confined by this process's driver. A failure therefore points to the node.
 */
import { createHash, randomUUID } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { FnResponse } from '../../http/client/exchange.ts'
import { Bundles } from '../../store/bundles/bundles.ts'
import type { Driver, Instance, StartSpec } from '../driver.ts'
import type { RunnableBundle, RunnableBundles } from './driver.ts'

const timeoutMs = 7000
const greeting = 'hello from the test function'
const files = {
  // `nativeEnv` rules out a spare runtime, which may have started before the problem arose.
  'fnd.json': JSON.stringify({ version: 1, kind: 'module', entry: 'src/main.js', nativeEnv: true }),
  'src/main.js': `export default () => new Response('${greeting}')`,
}
/** No deployed bundle can have this name, which is not a hash. */
const bundleName = 'probe'

const spec: StartSpec = {
  key: 'probe',
  purpose: 'instance',
  process: 'web',
  fnId: 'probe',
  fnName: 'probe',
  appId: 'fnd',
  appName: 'fnd',
  image: `bundle:${bundleName}`,
  memoryMb: 128,
  timeoutMs,
  idleTimeoutMs: timeoutMs,
  env: {},
  concurrency: 1,
  instancesMin: 0,
  instancesMax: 1,
  network: 'host',
  format: 'http-stream',
  dialect: 'fn',
  pull: 'never',
  pauseAfterMs: Number.POSITIVE_INFINITY,
  syslogUrl: '',
}

export class FunctionProbe {
  readonly #dir: string
  #bundle: RunnableBundle | undefined

  constructor(dataDir: string) {
    // The driver empties `run` at every start and stop.
    this.#dir = join(dataDir, 'run', 'probe')
  }

  /** Returns the deployed bundles plus, while the probe runs, its own. */
  addTo(deployed: Required<RunnableBundles>): RunnableBundles {
    return {
      get: hash => (hash === bundleName ? this.#bundle : deployed.get(hash)),
      copy: (hash, target) => deployed.copy(hash, target),
      isCopyIntact: (hash, dir, copiedMs) => deployed.isCopyIntact(hash, dir, copiedMs),
      ensure: async hash => hash === bundleName || deployed.ensure(hash),
    }
  }

  /** Rejects with the reason why functions cannot run. One run at a time. */
  async run(driver: Driver): Promise<void> {
    try {
      this.#bundle = await this.#unpack()
      const signal = AbortSignal.timeout(timeoutMs)
      const instance = await driver.start(spec, randomUUID(), signal).catch(cause => {
        throw signal.aborted ? new Error(`it did not start within ${timeoutMs / 1000} s`) : cause
      })
      try {
        await call(instance, signal)
      } finally {
        await instance.stop(0)
      }
    } finally {
      this.#bundle = undefined
      await rm(this.#dir, { recursive: true, force: true })
    }
  }

  async #unpack(): Promise<RunnableBundle> {
    const tar = await new Bun.Archive(files).bytes()
    const hash = `sha256-${createHash('sha256').update(tar).digest('hex')}`
    await using bundles = new Bundles(this.#dir)
    return await bundles.put(hash, new Blob([tar]).stream(), { bytesMax: 2 ** 20, filesMax: 10 })
  }
}

async function call(instance: Instance, signal: AbortSignal): Promise<void> {
  const client = instance.connect({ headBytesMax: 65_536, bodyBytesMax: 65_536 })
  const close = () => client.close()
  signal.addEventListener('abort', close)
  try {
    signal.throwIfAborted()
    const deadline = new Date(Date.now() + timeoutMs).toISOString()
    const head =
      'POST /call HTTP/1.1\r\nhost: localhost\r\n' +
      `fn-call-id: probe\r\nfn-deadline: ${deadline}\r\n`
    const { promise, resolve, reject } = Promise.withResolvers<FnResponse>()
    const exchangeEnded = () => reject(new Error('it started, but did not respond'))
    client.exchange(
      head,
      { body: null },
      { onResponse: resolve, onExchangeFinished: exchangeEnded },
    )
    const { status, body } = await promise
    const text = await new Response(body).text()
    if (text !== greeting) throw new Error(`it responded with ${status}: ${text.slice(0, 300)}`)
  } finally {
    signal.removeEventListener('abort', close)
    close()
  }
}
