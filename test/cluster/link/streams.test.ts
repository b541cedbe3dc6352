import { afterEach, describe, expect, test } from 'bun:test'
import { FndError } from '../../../src/base/errors.ts'
import type { PeerHandlers } from '../../../src/cluster/link/types.ts'
import { failureOf } from '../../failures.ts'
import { until } from '../../until.ts'
import { startCluster, stopAll, type TestPeer } from '../harness.ts'

let running: readonly TestPeer[] = []

afterEach(() => {
  stopAll(running)
  running = []
})

async function pair(handlers: Partial<PeerHandlers>): Promise<readonly [TestPeer, TestPeer]> {
  const { all } = await startCluster(2, { handlers })
  running = all
  return all as unknown as readonly [TestPeer, TestPeer]
}

const mib = 1024 * 1024

/** Measures the peak bytes in flight: produced by one side and not yet consumed by the other. */
class Flow {
  produced = 0
  taken = 0
  peak = 0
  isClosed = false

  async *source(bytes: number, chunkBytes = 300_000): AsyncGenerator<Uint8Array> {
    try {
      while (this.produced < bytes) {
        const chunk = new Uint8Array(Math.min(chunkBytes, bytes - this.produced)).fill(
          this.produced % 251,
        )
        this.produced += chunk.length
        yield chunk
        // A source that never yields would starve the timers.
        await Bun.sleep(0)
      }
    } finally {
      this.isClosed = true
    }
  }

  take(chunk: Uint8Array): void {
    this.taken += chunk.length
    this.peak = Math.max(this.peak, this.produced - this.taken)
  }
}

async function hashOf(body: AsyncIterable<Uint8Array>): Promise<string> {
  const hasher = new Bun.CryptoHasher('sha256')
  for await (const chunk of body) hasher.update(chunk)
  return hasher.digest('hex')
}

/** A generous bound on what the kernel and user-space buffers of both sides hold. */
const inFlightMax = 24 * mib

describe('downloads', () => {
  test('deliver all bytes once and in order', async () => {
    const flow = new Flow()
    const [first] = await pair({
      downloads: {
        file: async ({ from, head }) => ({ head: { from, head }, body: flow.source(5 * mib) }),
      },
    })
    const { head, body } = await first.peers.download(2, 'file', { name: 'x' })
    expect(head).toEqual({ from: 1, head: { name: 'x' } })
    expect(await hashOf(body)).toBe(await hashOf(new Flow().source(5 * mib)))
    expect(flow.isClosed).toBe(true)
  })

  test('of 200 MB wait for a slow reader, even through long pauses', async () => {
    const flow = new Flow()
    const [first] = await pair({
      downloads: { file: async () => ({ head: null, body: flow.source(200e6) }) },
    })
    const { body } = await first.peers.download(2, 'file', {})
    let chunks = 0
    for await (const chunk of body) {
      flow.take(chunk)
      if (chunks === 0) {
        // Waits until backpressure has stopped the source.
        let produced = -1
        while (produced !== flow.produced) {
          produced = flow.produced
          await Bun.sleep(200)
        }
        expect(flow.produced).toBeLessThan(inFlightMax)
      }
      if (++chunks % 20 === 0) await Bun.sleep(1)
    }
    expect(flow.taken).toBe(200e6)
    expect(flow.peak).toBeLessThan(inFlightMax)
  })

  test('stop when the reader cancels', async () => {
    const flow = new Flow()
    const [first] = await pair({
      downloads: { file: async () => ({ head: null, body: flow.source(1e12) }) },
    })
    const { body } = await first.peers.download(2, 'file', {})
    for await (const chunk of body) {
      flow.take(chunk)
      if (flow.taken > mib) break
    }
    await until(() => flow.isClosed, 'the source is closed')
  })

  test('report why they failed, before or during the transfer', async () => {
    const [first, second] = await pair({
      downloads: {
        none: async () => {
          throw new FndError('bundle-not-found', { detail: 'sha256-1' })
        },
        half: async () => ({
          head: null,
          body: (async function* () {
            yield new Uint8Array(1000)
            throw new FndError('disk-full')
          })(),
        }),
        bug: async () => ({
          head: null,
          // biome-ignore lint/correctness/useYield: it fails before it has anything to give
          body: (async function* (): AsyncGenerator<Uint8Array> {
            throw new TypeError('a bug')
          })(),
        }),
      },
    })
    const none = await failureOf(first.peers.download(2, 'none', {}))
    expect([none.code, none.detail]).toEqual(['bundle-not-found', 'sha256-1'])
    const half = await first.peers.download(2, 'half', {})
    expect((await failureOf(hashOf(half.body))).code).toBe('disk-full')
    const bug = await first.peers.download(2, 'bug', {})
    expect((await failureOf(hashOf(bug.body))).code).toBe('internal')
    expect(second.bugs.map(String)).toEqual(['TypeError: a bug'])
    expect((await failureOf(first.peers.download(2, 'other', {}))).code).toBe('peer-method-unknown')
  })

  test('throw when they are truncated', async () => {
    const [first, second] = await pair({
      downloads: { file: async () => ({ head: null, body: new Flow().source(1e12) }) },
    })
    const { body } = await first.peers.download(2, 'file', {})
    const reading = failureOf(hashOf(body))
    await Bun.sleep(20)
    second.peers.stop()
    expect((await reading).code).toBe('peer-outcome-unknown')
  })
})

describe('uploads', () => {
  test('deliver all bytes and return the response', async () => {
    const [first] = await pair({
      uploads: { file: async ({ head }, body) => ({ head, hash: await hashOf(body) }) },
    })
    const response = await first.peers.upload(2, 'file', 'h', new Flow().source(5 * mib))
    expect(response).toEqual({ head: 'h', hash: await hashOf(new Flow().source(5 * mib)) })
    const empty = await first.peers.upload(2, 'file', 'h', new Flow().source(0))
    expect(empty).toEqual({ head: 'h', hash: await hashOf(new Flow().source(0)) })
  })

  test('wait for a slow reader', async () => {
    const flow = new Flow()
    const [first] = await pair({
      uploads: {
        file: async (_call, body) => {
          let chunks = 0
          for await (const chunk of body) {
            flow.take(chunk)
            if (++chunks % 10 === 0) await Bun.sleep(1)
          }
          return flow.taken
        },
      },
    })
    expect(await first.peers.upload(2, 'file', {}, flow.source(60e6))).toBe(60e6)
    expect(flow.peak).toBeLessThan(inFlightMax)
  })

  test("finish with the reader's response or error if it stops early", async () => {
    const flows = [new Flow(), new Flow(), new Flow()] as const
    const [first] = await pair({
      uploads: {
        enough: async (_call, body) => {
          for await (const chunk of body) if (chunk.length > 0) return 'enough'
          return 'all'
        },
        full: async (_call, body) => {
          for await (const chunk of body) if (chunk.length > 0) throw new FndError('disk-full')
          return 'all'
        },
        unread: async () => {
          throw new FndError('bundle-too-large')
        },
      },
    })
    expect(await first.peers.upload(2, 'enough', {}, flows[0].source(1e12))).toBe('enough')
    const full = await failureOf(first.peers.upload(2, 'full', {}, flows[1].source(1e12)))
    expect(full.code).toBe('disk-full')
    const unread = await failureOf(first.peers.upload(2, 'unread', {}, flows[2].source(1e12)))
    expect(unread.code).toBe('bundle-too-large')
    const isOver = ({ isClosed: isLeft, produced }: Flow) => isLeft || produced === 0
    await until(() => flows.every(isOver), 'each source is closed or was never started')
  })

  test('fail on both sides when the source fails', async () => {
    let outcome: unknown
    const [first] = await pair({
      uploads: {
        file: async (_call, body) => {
          outcome = await failureOf(hashOf(body)).then(({ code }) => code)
          return null
        },
      },
    })
    const source = (async function* () {
      yield new Uint8Array(1000)
      throw new RangeError('the source failed')
    })()
    await expect(first.peers.upload(2, 'file', {}, source)).rejects.toThrow('the source failed')
    await until(() => outcome === 'peer-outcome-unknown', 'the reader gets the error')
  })

  test('do not block messages and calls', async () => {
    const [first, second] = await pair({
      calls: { ping: async () => ({ head: 'pong' }) },
      uploads: {
        file: async (_call, body) => {
          let bytes = 0
          for await (const chunk of body) bytes += chunk.length
          return bytes
        },
      },
    })
    // The upload runs at full speed until the calls finish, so they cannot wait for it.
    let pongs = 0
    let sentBytes = 0
    const source = (async function* () {
      for (; pongs < 50; sentBytes += 65_536) yield new Uint8Array(65_536)
    })()
    const upload = first.peers.upload(2, 'file', {}, source)
    await until(() => sentBytes > 0, 'the upload has started')
    for (; pongs < 50; pongs++) expect((await first.peers.call(2, 'ping', {})).head).toBe('pong')
    expect(await upload).toBe(sentBytes)
    expect(second.bugs).toEqual([])
  })
})
