/** Tells whether the source argument of an import is a server or an exported file. */
import { createReadStream, createWriteStream, statSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { CliError } from '../../../base/cli-error.ts'
import { largeTmpDir } from '../../../base/files/scratch.ts'
import { parseRedisUrl, type RedisUrl } from './connection.ts'

export type Origin = { readonly url: RedisUrl } | { readonly path: string }

/** An export is read several times, so one from a pipe is saved until `cleanup` is disposed of. */
export async function findOrigin(from: string, cleanup: AsyncDisposableStack): Promise<Origin> {
  if (from.includes('://')) return { url: parseRedisUrl(from) }
  if (from === '-') return readPipe(process.stdin, cleanup)
  const stats = statSync(from, { throwIfNoEntry: false })
  if (stats === undefined || stats.isDirectory()) {
    // The message does not repeat the argument, which may be a mistyped URL with a password.
    throw new CliError('usage', 'the source is not the URL of a Redis, and there is no such file', {
      hint: 'write redis://user:password@host:6379/0, or name a file of fnd redis export',
    })
  }
  return stats.isFile() ? { path: from } : readPipe(createReadStream(from), cleanup)
}

async function readPipe(
  pipe: AsyncIterable<Buffer>,
  cleanup: AsyncDisposableStack,
): Promise<Origin> {
  const iterator = pipe[Symbol.asyncIterator]()
  const first: Buffer = (await iterator.next()).value ?? Buffer.alloc(0)
  async function* chunks(): AsyncGenerator<Buffer> {
    yield first
    yield* { [Symbol.asyncIterator]: () => iterator }
  }
  // Every command of an export begins with a star.
  if (first.toString('latin1', 0, 1) !== '*') {
    const text = Buffer.concat(await Array.fromAsync(chunks())).toString()
    return { url: parseRedisUrl(text.trim()) }
  }
  const dir = await mkdtemp(join(largeTmpDir(), 'fnd-import-'))
  cleanup.defer(() => rm(dir, { recursive: true, force: true }))
  const path = join(dir, 'keys.resp')
  await pipeline(chunks(), createWriteStream(path))
  return { path }
}
