/** The baseline: `redis-server` that syncs every write, by default with two replicas. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePort } from '../../test/launcher.ts'

export interface Side {
  /** The leader or master. */
  readonly url: string
  /** A follower or replica. */
  readonly otherUrl: string
}

export async function startPeer({
  program = 'redis-server',
  replicas = 2,
} = {}): Promise<Side & AsyncDisposable> {
  await using opening = new AsyncDisposableStack()
  const ports: number[] = []
  while (ports.length <= replicas) ports.push(await freePort())
  for (const port of ports) {
    const dir = mkdtempSync(join(tmpdir(), 'fnd-bench-redis-'))
    const settings = `--bind 127.0.0.1 --port ${port} --appendonly yes --appendfsync always`
    const role =
      port === ports[0] ? '--repl-diskless-sync-delay 0' : `--replicaof 127.0.0.1 ${ports[0]}`
    const args = [...`${settings} ${role}`.split(' '), '--save', '']
    const server = Bun.spawn([program, ...args], { cwd: dir, stdout: 'ignore' })
    opening.defer(async () => {
      server.kill('SIGKILL')
      await server.exited
      rmSync(dir, { recursive: true, force: true })
    })
  }
  const [url = '', otherUrl = url] = ports.map(port => `redis://127.0.0.1:${port}`)
  const replication = () => Bun.$`redis-cli -u ${url} info replication`.nothrow().quiet().text()
  const isReady = (info: string) => info !== '' && info.split('state=online').length > replicas
  for (let tries = 0; !isReady(await replication()); tries++) {
    if (tries > 600) throw new Error('redis-server or its replicas did not come online')
    await Bun.sleep(100)
  }
  const resources = opening.move()
  return { url, otherUrl, [Symbol.asyncDispose]: () => resources.disposeAsync() }
}
