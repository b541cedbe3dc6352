/** A command that restarts a database notices a broken page, on whichever nodes the three are. */
import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { site, visit } from '../../deploy/live/sites.ts'
import { Workspace } from '../../deploy/workspace.ts'

/** With a value of `TRY`, the database is good only in its first start. */
const db = `const fs = require('fs')
  const file = 'data/' + process.env.TRY
  const word = process.env.TRY && fs.existsSync(file) ? 'bad' : 'good'
  fs.writeFileSync(file, '')
  require('net').createServer(socket => socket.on('error', () => {}).end(word)).listen(7000)`
const ask = `require('net').connect(...process.env.DB.split(':').reverse())
  .on('error', () => response.writeHead(503).end())
  .on('data', word => response.writeHead(String(word) === 'good' ? 200 : 500).end(word))`
const services = {
  db: { code: 'db', start: 'bun a.js', tcp: [7000], volumes: ['data'], memory: 128 },
  web: { code: 'web', memory: 128, volumes: ['files'], config: { DB: `$\{tcp:db:7000}` } },
}

test('a restart that breaks a service on another node fails through every node', async () => {
  await using cluster = await LocalCluster.start(3)
  using work = new Workspace(cluster.node(1), {
    'app.yaml': JSON.stringify({ name: 'pair', services }),
    'db/a.js': db,
    ...site('web', ask),
  })
  await work.ok('deploy')
  await work.ok('volumes move pair/db 1')
  await work.ok('volumes move pair/web 2')
  for (const [at, node] of cluster.nodes.entries()) {
    using other = new Workspace(node)
    await other.ok(`config set pair/db TRY=${at}`)
    expect(await visit(`${node.url}/t/pair/web/`)).toBe('200 good')
    expect(await other.fails('restart pair/db')).toMatch(
      /^1 .*pair\/web responds to GET \/ with 500/s,
    )
  }
}, 300_000)
