/** The files that the mock server receives. */
import { expect } from 'bun:test'
import { Readable } from 'node:stream'
import { extract } from 'tar-stream'
import type { DeployServer } from './deploy-server.ts'

interface Entry {
  readonly mode: number | undefined
  readonly mtimeMs: number | undefined
  readonly text: string
}

async function unpack(bytes: Uint8Array): Promise<Map<string, Entry>> {
  const entries = new Map<string, Entry>()
  const tar = Readable.from([bytes]).pipe(extract())
  tar.on('entry', async (header, stream, next) => {
    const chunks: Uint8Array[] = []
    for await (const chunk of stream) chunks.push(chunk as Uint8Array)
    const text = Buffer.concat(chunks).toString()
    entries.set(header.name, { mode: header.mode, mtimeMs: header.mtime?.getTime(), text })
    next()
  })
  await new Promise<void>((resolve, reject) => tar.on('finish', resolve).on('error', reject))
  return entries
}

export async function onlyBundle(server: DeployServer): Promise<Map<string, Entry>> {
  expect(server.bundles.size).toBe(1)
  return unpack([...server.bundles.values()][0] ?? new Uint8Array())
}
