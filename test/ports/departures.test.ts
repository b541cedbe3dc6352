/** What a client has sent is dropped if it leaves while it waits for the service. */
import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { Workspace } from '../deploy/workspace.ts'
import { until } from '../until.ts'
import { ask, open, readAll } from './tcp-client.ts'

/** Greets, and responds with the first letter of each input so far. It listens if `gate` allows. */
const databaseOf = (gate: URL) => ({
  Procfile: 'web: node db.js',
  'db.js': `let letters = ''
    const server = require('net').createServer({ allowHalfOpen: true }, client => {
      client.on('error', () => {}).write('hello ')
      client.once('data', bytes => {
        if (String(bytes) === 'crash') process.exit(1)
        letters += String(bytes)[0]
      })
      client.on('end', () => client.end([...letters].sort().join('')))
    })
    const wait = async () => (await fetch('${gate}')).ok
      ? server.listen(5432) : setTimeout(wait, 50)
    wait()`,
})

async function sendAndLeave(address: string, text: string): Promise<void> {
  const socket = open(address)
  await new Promise(resolve => socket.write(text, resolve))
  socket.destroy()
  await once(socket, 'close')
}

test('on every node, clients that left are dropped, but not those that half-close', async () => {
  let mayListen = true
  await using gate = Bun.serve({
    port: 0,
    hostname: '127.0.0.1',
    fetch: () => new Response(null, { status: mayListen ? 200 : 503 }),
  })
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  using user = new Workspace(cluster.node(0), databaseOf(gate.url))
  const { tcp } = await user.json('deploy . --app shop --name db --tcp 5432 --start-timeout 200')
  const { address } = tcp[0]
  const waiting = async () => {
    const counts = cluster.nodes.map(node => node.metric('fnd_tcp_connections{app="shop"}'))
    return (await Promise.all(counts)).reduce((sum, count) => sum + (count || 0))
  }
  // The kernel spreads the clients over the nodes.
  const times = <T>(count: number, run: () => T) => Array.from({ length: count }, run)
  mayListen = false
  await ask(address, 'crash')

  // A node admits only so many clients, so each must give up its place when it leaves.
  await Promise.all(times(100, () => sendAndLeave(address, 'left')))
  await until(async () => (await waiting()) === 0, 'no client waits')

  const halfClosed = times(9, () => ask(address, 'half'))
  const leavingLater = times(9, () => open(address).end('impatient'))
  const large = times(9, () => open(address).end('b'.repeat(300_000)))
  await Promise.all(times(9, () => sendAndLeave(address, 'x'.repeat(300_000))))
  await until(async () => (await waiting()) === 36, 'the clients wait')
  for (const socket of leavingLater) socket.destroy()
  mayListen = true

  for (const response of await Promise.all([...halfClosed, ...large.map(readAll)]))
    expect(String(response)).toMatch(/^hello [bh]+$/)
  expect(await ask(address)).toBe(`hello ${'b'.repeat(9)}${'h'.repeat(9)}`)
}, 240_000)
