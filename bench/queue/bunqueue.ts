/** A bunqueue server with `durable` jobs, which it writes to SQLite at once but does not flush. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Queue, Worker } from 'bunqueue/client'
import { freePort } from '../../test/launcher.ts'
import { payload, retryUntilStarted, type Side } from './side.ts'

const program = join(import.meta.dir, '../../node_modules/bunqueue/dist/cli/index.js')

export async function startBunqueue(): Promise<Side> {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-bunqueue-'))
  const connection = { host: '127.0.0.1', port: await freePort() }
  const httpPort = await freePort()
  const env = {
    HOST: connection.host,
    TCP_PORT: String(connection.port),
    HTTP_PORT: String(httpPort),
    RATE_LIMIT_MAX_REQUESTS: '1000000000',
  }
  const server = Bun.spawn(
    [process.execPath, program, 'start', '--data-path', join(dir, 'jobs.db')],
    { env, cwd: dir, stdout: 'ignore' },
  )
  await retryUntilStarted(() => fetch(`http://${connection.host}:${httpPort}/health`))
  // Its client shares a pool of connections, which is its fastest mode.
  const queue = new Queue('run', { connection })
  const worker = new Worker('run', async () => 'hello world', {
    connection,
    concurrency: 100,
    batchSize: 100,
  })
  let unfinished = 0
  worker.on('completed', () => {
    unfinished -= 1
  })
  return {
    name: 'bunqueue',
    client: async () => () => {
      unfinished += 1
      return queue.add('hello', { payload }, { durable: true })
    },
    async waitUntilDrained() {
      while (unfinished > 0) await Bun.sleep(5)
    },
    async [Symbol.asyncDispose]() {
      await worker.close()
      await queue.close()
      server.kill('SIGKILL')
      await server.exited
      rmSync(dir, { recursive: true, force: true })
    },
  }
}
