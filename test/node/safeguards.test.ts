/** Safeguards that depend on how the parts of a node are connected. The services really run. */
import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { serverOfFile } from '../api/access/server.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'
import { freePort } from '../launcher.ts'
import { open } from '../ports/tcp-client.ts'
import { until } from '../until.ts'

const fnd = await serverOfFile()

test('a release command runs after the snapshots, unless fnd abort comes first', async () => {
  let mayMigrate = Promise.resolve()
  await using gate = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    fetch: () => mayMigrate.then(() => new Response()),
  })
  using user = new InProcessWorkspace(fnd, {
    'db/Procfile': 'web: node db.mjs',
    'db/db.mjs': 'Bun.serve({ port: process.env.PORT, fetch: () => new Response() })',
    'db/migrate.mjs': `await fetch('${gate.url}'); console.log('migrated')`,
  })
  const deploy = 'deploy db --app ledger --volume data'
  await user.ok(deploy)
  user.write({ 'db/Procfile': 'web: node db.mjs\nrelease: node migrate.mjs' })
  const [app] = (await fnd.ok('GET /v2/apps?name=ledger')).items

  // The record appears just before the snapshots. A command that has begun waits at the gate.
  mayMigrate = (async () => {
    while (!(await fnd.ok(`GET /fnd/v1/apps/${app.id}/deploys`)).items[0].incomplete);
    await fnd.ok('DELETE /fnd/v1/releases/ledger')
  })()
  expect(await user.fails(deploy)).not.toContain('migrated')
  await mayMigrate

  const { code, stderr } = await user.run(deploy)
  expect(stderr).toMatch(
    /saved the data first: snapshot \d+ of ledger\/db\n.*migrate\.mjs.*migrated/s,
  )
  expect(code).toBe(0)
})

test("the volume of a replica group's primary cannot be replaced", async () => {
  const memberOf = (name: string, status: number) => `
  ${name}: { code: db, tcp: [5400], volumes: [data], config: { STATUS: '${status}' },
    replica_group: db, primary_check: ':5400/primary' }`
  using user = new InProcessWorkspace(fnd, {
    'db/Procfile': 'web: node db.mjs',
    'db/db.mjs': `const status = Number(process.env.STATUS)
      Bun.serve({ port: 5400, fetch: () => new Response('', { status }) })`,
    'app.yaml': `name: shop\nservices:${memberOf('a', 200)}${memberOf('b', 503)}\n`,
  })
  await user.ok('deploy')
  expect(await user.fails('volumes replace shop/a --yes')).toContain(
    'shop/a is the primary, and may have the newest data',
  )
})

test('queued calls do not flood a web service that has no worker free', async () => {
  using user = new InProcessWorkspace(fnd, {
    'web/Procfile': 'web: node web.mjs',
    'web/web.mjs': `const released = Promise.withResolvers()
      const waiting = { tasks: 0, probes: 0 }
      Bun.serve({ port: process.env.PORT, idleTimeout: 0, async fetch({ url, method }) {
        if (url.endsWith('/release')) released.resolve()
        else if (method === 'POST' || (waiting.tasks > 0 && !url.endsWith('/waiting'))) {
          waiting[method === 'POST' ? 'tasks' : 'probes'] += 1
          await released.promise
        }
        return Response.json(waiting)
      } })`,
  })
  await user.ok('deploy web --app mailer --max-instances 1')
  const send = (line: string, headers = {}) => {
    const [method = '', path] = line.split(' ')
    return fetch(`${fnd.url}/t/mailer/web${path}`, { method, headers })
  }
  await using _ = { [Symbol.asyncDispose]: async () => void (await send('GET /release')) }
  const queued = Array.from({ length: 10 }, () => send('POST /', { 'fn-invoke-type': 'detached' }))
  for (const { status } of await Promise.all(queued)) expect(status).toBe(202)
  const { tasks } = await until(async () => {
    const waiting = (await (await send('GET /waiting')).json()) as { tasks: number; probes: number }
    return (waiting.probes > 0 || waiting.tasks === queued.length) && waiting
  }, 'a probe waits for a worker, or all calls have arrived')
  // A probe can overtake the first call, and so let a second one in.
  expect(tasks).toBeLessThanOrEqual(2)
})

test("a node closes its last published port when the service's setting is removed", async () => {
  const address = `127.0.0.1:${await freePort()}`
  const isOpen = async (): Promise<boolean> => {
    const socket = open(address)
    const [connected] = await Promise.allSettled([once(socket, 'connect')])
    socket.destroy()
    return connected.status === 'fulfilled'
  }
  const app = await fnd.ok('POST /v2/apps', { name: 'forge' })
  const annotations = {
    'fnd.io/commands': { web: '' },
    'fnd.io/any-port': true,
    'fnd.io/stopped-at': 1,
    'fnd.io/publish': `${address}:22`,
  }
  const git = await fnd.ok('POST /v2/fns', {
    app_id: app.id,
    name: 'git',
    image: 'a:1',
    annotations,
  })
  await until(isOpen, 'the port opens')
  await fnd.ok(`PUT /v2/fns/${git.id}`, { annotations: { 'fnd.io/publish': '' } })
  await until(async () => !(await isOpen()), 'the port closes', 20_000)
})
