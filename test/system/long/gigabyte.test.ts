/** A gigabyte passes through a node in either direction without filling its memory. */

import { describe, expect, test } from 'bun:test'
import { Fnd, RawConnection } from '../../e2e/fnd.ts'
import { fnd, gib, head, mib } from '../../e2e/stream-setup.ts'
import {
  type DownloadOptions,
  download,
  growthBytes,
  type UploadOptions,
  upload,
} from '../../e2e/transfer.ts'
import { until } from '../../until.ts'

describe('a gigabyte', () => {
  /** Allowed growth of fnd's memory; the figures are printed. */
  const growthBytesMax = 32 * mib

  async function measured<T>(name: string, work: (port: number) => Promise<T>): Promise<T> {
    await using own = await Fnd.start()
    const code = { fixture: 'contract.js', form: 'fdk' } as const
    const target = await own.deploy('contract', code, { timeout: 60 })
    for (let i = 0; i < 20; i++) await (await fetch(target.url, { method: 'POST' })).text()
    const { growth, result } = await growthBytes(own.pid, () => work(own.port))
    console.log(`${name}: fnd grew by ${(growth / mib).toFixed(1)} MiB`)
    expect(growth).toBeLessThan(growthBytesMax * 1.5)
    return result
  }

  const uploads: [string, number, UploadOptions][] = [
    ['1 GiB up with its length', gib, { isChunked: false }],
    ['256 MiB up in chunks', 256 * mib, { isChunked: true }],
    ['128 MiB up from a slow client', 128 * mib, { isChunked: false, pauseMs: 10 }],
  ]
  for (const [name, bytes, options] of uploads) {
    test(`${name} uses constant memory`, async () => {
      const { status, tail } = await measured(name, port =>
        upload(port, head('x-do: count\r\n'), bytes, options),
      )
      expect(status).toBe(200)
      expect(tail).toEndWith(`\r\n\r\n${bytes}`)
    })
  }

  const downloads: [string, number, string, DownloadOptions][] = [
    ['1 GiB down with its length', gib, '', {}],
    ['256 MiB down in chunks', 256 * mib, 'x-framing: chunked\r\n', {}],
    ['128 MiB down to a slow client', 128 * mib, '', { pauseMs: 10 }],
  ]
  for (const [name, bytes, lines, options] of downloads) {
    test(`${name} uses constant memory`, async () => {
      const request = head(`x-do: download\r\nx-bytes: ${bytes}\r\n${lines}`)
      const result = await measured(name, port => download(port, request, options))
      expect(result.status).toBe(200)
      if (lines === '') return expect(result.bytes).toBe(bytes)
      // Chunk framing adds some bytes.
      expect(result.bytes).toBeGreaterThanOrEqual(bytes)
      expect(result.bytes).toBeLessThan(bytes * 1.01)
      expect(result.tail).toEndWith('0\r\n\r\n')
    })
  }

  test('sent to a function that does not read blocks the sender', async () => {
    // Use a separate function: fnd cannot see a blocked sender disconnect, so the call remains.
    await fnd.deploy('stall', { fixture: 'contract.js', form: 'fdk' }, { timeout: 30 })
    using connection = new RawConnection(fnd.port)
    const { growth } = await growthBytes(fnd.pid, async () => {
      connection.send(head(`x-do: stall\r\ncontent-length: ${gib}\r\n\r\n`, 'stall'))
      const piece = Buffer.alloc(mib)
      await until(() => connection.socket.writableLength === 0, 'the request head is sent')
      // Far more than the sockets' buffers hold, and time enough for fnd to read it if it did.
      for (let i = 0; i < 64; i++) connection.send(piece)
      await Bun.sleep(1500)
    })
    expect(connection.socket.writableLength).toBeGreaterThan(0)
    expect(growth).toBeLessThan(growthBytesMax)
  })
})
