// biome-ignore-all lint/suspicious/noTemplateCurlyInString: config refers to ports in this form
import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { resolveReferences } from '../../src/model/network/private-ports.ts'
import { stopGroupsOf } from '../../src/model/services/order.ts'
import { claimAddress } from '../../src/ports/claim.ts'
import { LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { ask, open } from './tcp-client.ts'

/** Appends its input to a file, and responds with that. At a stop, it waits for its clients. */
const database = {
  'db/Procfile': 'web: node db.js',
  'db/db.js': `const fs = require('fs'), id = crypto.randomUUID()
    fs.mkdirSync('data', { recursive: true })
    const add = text => fs.appendFileSync('data/rows', text)
    add('')
    const server = require('net').createServer({ allowHalfOpen: true }, client => {
      client.on('error', () => {}).on('data', add).write(id + ' ')
      client.on('end', () => client.end('[' + fs.readFileSync('data/rows') + ']'))
    }).listen(5432)
    process.on('SIGTERM', () => server.close(() => { add('.'); process.exit() }))
    if (process.env.PAGE) Bun.serve({ fetch: () => new Response(id) })`,
}

const project = {
  ...database,
  'app.yaml': `name: shop
functions:
  web:
    code: web
    config:
      DB: tcp://\${tcp:db:5432}
  db:
    code: db
    tcp: [5432]
    volumes: [data]
`,
  'web/Procfile': 'web: node web.js\nrelease: node migrate.js',
  'web/migrate.js': `const { hostname, port } = new URL(process.env.DB)
    require('net').connect(+port, hostname).resume().end('m')`,
  'web/web.js': `Bun.serve({ port: 9000, fetch: () => new Response('back') })
    const blocking = () => Bun.$\`bash -c ': < /dev/tcp/127.0.0.1/9000 && echo end'\`.text()
    const inner = async () => (await fetch('http://localhost:9000')).text()
    Bun.serve({ fetch: async () => new Response(await inner() + await blocking()) })`,
}

test('addresses never change', () => {
  const config = { A: 'pg://${tcp:db:5432}/x', B: '${tcp-host:db:5432} ${tcp-port:db:5432} ${X}' }
  expect(resolveReferences('app', config)).toEqual({
    A: 'pg://127.220.104.70:64643/x',
    B: '127.220.104.70 64643 ${X}',
  })
})

test('a service is deployed after those that it refers to, even in a cycle', () => {
  const needs = (name: string, other: string) => ({
    name,
    config: { URL: `\${tcp:${other}:1}` },
    annotations: { 'fnd.io/tcp': '1' },
  })
  const fns = [{ name: 'web' }, needs('api', 'pool'), needs('db', 'api'), needs('pool', 'db')]
  expect(
    stopGroupsOf(fns)
      .flat()
      .reverse()
      .map(({ name }) => name),
  ).toEqual(['db', 'pool', 'api', 'web'])
})

test('nodes on one machine share an address, but a restored copy does not', () => {
  const address = crypto.randomUUID()
  using _first = claimAddress(address, 'original', 1)
  using _second = claimAddress(address, 'original', 2)
  expect(() => claimAddress(address, 'copy', 1)).toThrow('a copy of this cluster')
})

test("a project's database starts first, and only its own changes restart it", async () => {
  await using server = new Fnd({})
  await server.start()
  using user = new Workspace(server, project)
  const [, db] = (await user.json('deploy .')).functions
  expect(db).toMatchObject({ url: null, tcp: [{ port: 5432 }] })
  const { address } = db.tcp[0]
  const first = await ask(address)
  expect(first).toEndWith('[m]')
  expect(await user.invoke(db.invoke_url)).toBe('404')
  expect(await user.get('/t/shop/web/')).toBe('backend\n')
  await until(async () => (await user.ok('logs shop/web')).includes('port 9000 was moved'))

  user.write({ 'web/new.txt': 'new' })
  expect(await user.ok('deploy .')).toContain(`port 5432 of db is at ${address}`)
  expect(await ask(address)).toBe(first.replace('[m]', '[mm]'))

  const idle = open(address)
  await once(idle, 'data')
  await user.ok('stop shop/db')
  idle.destroy()
  expect(await ask(address)).toBe('')
  await user.ok('start shop/db')
  expect(await ask(address)).toEndWith('[mm.]')

  await user.ok('export out')
  const [copy] = (await user.json('deploy out/shop --app copy')).functions
  expect(await ask(copy.tcp[0].address)).toEndWith('[m]')
  expect(
    await user.fails('deploy db --app typo --tcp 5433 --start-timeout 1 --runtime embedded'),
  ).toContain('did not listen on its private port 5433')
}, 240_000)

test('private ports need a start command, and a reference needs its port', async () => {
  await using server = await Fnd.start()
  using user = new Workspace(server, {
    ...database,
    'db/Procfile': 'db: node db.js',
    'hello.ts': "export default () => 'hello'",
  })
  for (const code of ['db', 'hello.ts'])
    expect(await user.fails(`deploy ${code} --tcp 5432`)).toContain('has no start command')
  const { stderr } = await user.run('deploy hello.ts --config DB=${tcp:db}')
  expect(stderr).toContain('DB of hello has a reference that is not')
}, 60_000)

test('three nodes on one machine run a service once, and follow it in a drain', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  using user = new Workspace(cluster.node(0), database)
  const db = await user.json('deploy db --app shop --name db --tcp 5432 --volume data')
  const mail = await user.json(
    'deploy db --app shop --name mail --tcp 5432 --config PAGE=1 --health-path /',
  )
  // The kernel spreads these over the nodes.
  const responsesOf = async ({ tcp }: typeof db) => [
    ...new Set(await Promise.all(Array.from({ length: 20 }, () => ask(tcp[0].address)))),
  ]
  const soleId = () =>
    until(async () => {
      const pages = await Promise.all(
        cluster.nodes.map(({ url }) => user.get(`${url}/t/shop/mail/`)),
      )
      const [id, other] = new Set([...pages.map(one => `${one} []`), ...(await responsesOf(mail))])
      const { idle, busy } = await user.json('fns show shop/mail')
      return other === undefined && idle + busy === 1 && id
    }, 'one instance gets all connections and requests')
  await ask(db.tcp[0].address, 'row')
  await soleId()
  expect(await user.fails('deploy db --app shop --name mail --traffic 10 --no-check')).toContain(
    'only its current version',
  )

  const [{ node: home }] = (await cluster.node(0).api('GET', '/fnd/v1/volumes')).items
  const held = open(db.tcp[0].address)
  await once(held, 'data')
  const drained = user.ok(`nodes drain ${home}`)
  await once(held, 'end')
  held.destroy()
  expect(await responsesOf(db)).toEqual([expect.stringContaining('[row.]')])
  await drained
  await soleId()
}, 240_000)
