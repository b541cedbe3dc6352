/** Service names and the firewall on one machine. fnd runs with a scratch directory at /etc. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { appendFileSync, cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImages } from '../docker/service-images.ts'

setDefaultTimeout(240_000)

/** Stands for the host's own PostgreSQL, which has its port on all addresses. */
const ofHost = Bun.listen({
  hostname: '0.0.0.0',
  port: 0,
  socket: { open: socket => void socket.end('host'), data: () => undefined },
})
const { port } = ofHost

/** `dial` returns all that a server sends for the input, or the code of the error. */
const dial = `const dial = (host, port, input) => new Promise(done => {
  let text = ''
  const socket = require('net').connect(port, host).on('data', more => text += more)
  socket.on('error', ({ code }) => done(code)).on('close', () => done(text)).end(input)
})`
const evaluate = `async request => String(await eval(await request.text()))`
const files = {
  'db/Procfile': 'web: node db.js',
  'db/db.js': `require('net').createServer(client => {
    client.on('error', () => {}).write(process.env.WORD)
    client.pipe(client)
  }).listen(${port})`,
  'web/Procfile': 'web: node web.js',
  'web/web.js': `${dial}
    const server = Bun.serve({
      port: process.env.PORT,
      fetch: request => server.upgrade(request) ? undefined : request.method === 'GET'
        ? new Response(request.url) : (${evaluate})(request).then(text => new Response(text)),
      websocket: { open: socket => socket.send('hello'), message() {} },
    })`,
  'fn.js': `${dial}\nexport default { fetch: async request => new Response(await (${evaluate})(request)) }`,
}
const hosts = '127.0.0.1 localhost\n127.0.0.9 legacy\n'

async function start(fnd: Fnd): Promise<void> {
  const etc = join(fnd.dir, 'etc')
  for (const name of ['passwd', 'group', 'ld.so.cache']) cpSync(join('/etc', name), join(etc, name))
  writeFileSync(join(etc, 'nsswitch.conf'), 'hosts: files\n')
  writeFileSync(join(etc, 'hosts'), hosts)
  await fnd.start('unshare', ['-m', 'sh', '-c', `mount --bind ${etc} /etc && exec "$0"`, binary])
}

const deployDb = (app: string, name = 'db') =>
  `deploy db --app ${app} --name ${name} --tcp ${port} --config WORD=${app}`
const run = (fn: string, body: string, as = user) => as.get(`/t/${fn}`, { method: 'POST', body })

const peers = `127.0.0.1:${await freePort()}`
const fnd = new Fnd({ FND_SPARE_WORKERS: '1', FND_PEER_LISTEN: peers, FND_ADVERTISE: peers })
const user = new Workspace(fnd, files)

beforeAll(async () => {
  await start(fnd)
  for (const app of ['a', 'b']) await user.ok(`deploy web --app ${app} --name web`)
  await user.ok('deploy fn.js --app a --name fn --idle-timeout 600')
  // These instances are older than the databases, and have read their hosts file.
  for (const fn of ['a/web', 'a/fn'])
    await run(fn, `globalThis.age = 'old'; dial('localhost', ${port})`)
  for (const app of ['a', 'b']) await user.ok(deployDb(app))
}, 240_000)

afterAll(async () => {
  ofHost.stop()
  user[Symbol.dispose]()
  await fnd[Symbol.asyncDispose]()
})

test("running instances reach their app's later service, beside the host's server", async () => {
  for (const fn of ['a/web', 'a/fn']) expect(await run(fn, `dial('db', ${port}, age)`)).toBe('aold')
  expect(await run('b/web', `dial('db', ${port})`)).toBe('b')
  expect(await run('a/web', `dial('127.0.0.1', ${port})`)).toBe('host')
  expect(await run('a/web', `dial('web', ${port})`)).toBe('ECONNREFUSED')
  const large = `dial('db', ${port}, 'x'.repeat(2e7)).then(text => text.length)`
  expect(await run('a/web', large)).toBe('20000001')
})

test('a release command and a worker have the names', async () => {
  user.write({
    'jobs/Procfile': 'release: node job.js\nworker: node job.js && sleep 600',
    'jobs/job.js': `${dial}\ndial('db', ${port}, ' for ' + process.env.FND_PROCESS).then(console.log)`,
  })
  expect((await user.run('deploy jobs --app b --name jobs')).stderr).toContain('b for ')
  await until(async () => (await user.ok('logs b/jobs')).includes('b for worker'))
})

test("a new project's service can resolve another while it starts, as nginx does", async () => {
  user.write({
    'new/app.yaml': `name: c
functions:
  front: { code: ., start: 'getent hosts back && node web.js' }
  back: { code: ., start: node web.js }`,
    'new/web.js': files['web/web.js'],
  })
  await user.ok('deploy new')
  expect(await run('c/front', `fetch('http://back').then(one => one.text())`)).toBe('http://back/')
})

test('port 80 leads to a private service, but only for its own app', async () => {
  await user.ok('deploy web --app a --name api --private')
  expect(await user.get('/t/a/api')).toBe('401')
  const url = 'http://api/v2/apps?x=1'
  expect(await run('a/web', `fetch('${url}').then(one => one.text())`)).toBe(url)
  const greeting = `new Promise(done => new WebSocket('ws://api').onmessage = ({ data }) => done(data))`
  expect(await run('a/web', greeting)).toBe('hello')
  const address = await run('a/web', `Bun.dns.lookup('api').then(([one]) => one.address)`)
  expect(await run('b/web', `dial('${address}', 80)`)).toBe('ECONNREFUSED')
  await expect(fetch(`http://${address}`)).rejects.toThrow()
})

test("a new app's name hides that of the host, whose other names it follows", async () => {
  const { stderr } = await user.run(deployDb('a', 'legacy'))
  expect(stderr).toContain('within a, it means the service')
  expect(stderr).toContain(`connect to legacy:${port}`)
  expect(await run('a/web', `dial('legacy', ${port})`)).toBe('a')
  expect(await run('b/web', `dial('legacy', ${port})`)).toBe('host')
  for (const name of ['first', 'second']) {
    appendFileSync(join(fnd.dir, 'etc/hosts'), `127.0.0.8 ${name}\n`)
    await until(async () => (await run('a/web', `Bun.file('/etc/hosts').text()`)).includes(name))
  }
})

test('the clients of a deleted service see their connections end', async () => {
  await user.ok(deployDb('a', 'brief'))
  await run(
    'a/web',
    `new Promise(done => globalThis.kept = require('net').connect(${port}, 'brief').on('data', done))`,
  )
  await user.ok('fns delete a/brief')
  await until(async () => (await run('a/web', 'kept.closed')) === 'true')
  expect(await run('a/web', `Bun.file('/etc/hosts').text()`)).not.toContain('brief')
})

test('two nodes on one machine keep apps apart across both', async () => {
  const own = await run('b/web', 'server.port')
  const [host, hashed] = (await user.json('fns show b/db')).tcp[0].address.split(':')
  await user.ok('apps update b --isolated')
  const address = `127.0.0.1:${await freePort()}`
  await using second = await Fnd.start({
    FND_NAME: 'second',
    FND_PEER_LISTEN: address,
    FND_ADVERTISE: address,
    FND_JOIN: peers,
    FND_JOIN_TOKEN: (await user.json('token')).token,
  })
  using there = new Workspace(second)
  const probes = `Promise.all([process.env.FND_URL,
    dial('db', ${port}), dial('${host}', ${hashed}), dial('127.0.0.1', ${own})])`
  for (const [app, expected] of Object.entries({ a: 'a,ECONNREFUSED,ECONNREFUSED', b: 'b,b,' })) {
    await user.ok(`deploy fn.js --app ${app} --name both --min-instances 1`)
    let seen = ''
    await until(async () => {
      seen = await run(`${app}/both`, probes, there)
      return seen.startsWith(second.url)
    }, 'the second node runs the call')
    expect(seen).toBe(`${second.url},${expected}`)
  }
})

test('without nftables, addresses work, and the doctor and a deploy say what is open', async () => {
  await using weak = new Fnd()
  await weak.start('setpriv', ['--bounding-set=-net_admin', '--inh-caps=-net_admin', binary])
  const project = `name: b\nisolated: true\nfunctions:\n  db: { code: db, tcp: [${port}], config: { WORD: b } }`
  using owner = new Workspace(weak, { ...files, 'app.yaml': project })
  const open = 'private ports and the ports of instances are open.*CAP_NET_ADMIN'
  for (const _ of ['first', 'unchanged']) {
    const { code, stderr } = await owner.run('deploy')
    expect(`${code} ${stderr}`).toMatch(
      new RegExp(`^0 .*b cannot be isolated on node.*${open}`, 's'),
    )
  }
  expect((await owner.run('doctor')).stdout.replace(/\s+/g, ' ')).toMatch(new RegExp(open))
  expect(await owner.ok('apps show b')).toMatch(new RegExp(`not in force +on .*${open}`))
  await owner.ok('deploy web --app a --name web')
  const [host, hashed] = (await owner.json('fns show b/db')).tcp[0].address.split(':')
  expect(await run('a/web', `dial('${host}', ${hashed})`, owner)).toBe('b')
})

test('a running container gets a later service, also for a port that it has itself', async () => {
  await using daemon = await Daemon.start({ bridge: true })
  await makeServiceImages(daemon.docker, ['httpd'])
  await using node = await Fnd.start({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' })
  // Containers would outlive a server that is killed.
  await using _stop = { [Symbol.asyncDispose]: async () => void (await node.stop()) }
  using owner = new Workspace(node, files)
  await owner.ok('deploy --image like-httpd:1 --pull never --app a --name box --port 80')
  expect(await owner.get('/t/a/box/')).toBe('hello from httpd')
  const [box] = await daemon.docker.listContainers({ filters: { label: ['fnd.io/service'] } })
  const [host, hashed] = (await owner.json(deployDb('a'))).tcp[0].address.split(':')
  await owner.ok('deploy web --app a --name web --private')
  const line = `nc db ${port}; nc ${host} ${hashed}; wget -qO- http://web/`
  expect(await Bun.$`docker -H ${daemon.host} exec ${box?.Id} sh -c ${line}`.text()).toBe(
    'aahttp://web/',
  )
})
