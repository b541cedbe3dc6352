/** Services with `any-port` on two nodes, of which the first has a daemon with `userns-remap`. */
import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { prepareDockerCluster } from './cluster.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImage } from './service-images.ts'
import { startDockerNode } from './shared.ts'

const waitMs = 90_000
const cgi = (body: string) => `#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\n${body}`
const files = {
  '/www/cgi-bin/run': cgi('sh -c "$HTTP_X_COMMAND" 2>&1'),
  '/www/cgi-bin/who': cgi(`sleep "\${QUERY_STRING:-0}"; echo "$REVISION $(hostname -i)"`),
  // It binds to its own name, and one of its ports is only for itself.
  '/api': `#!/bin/sh
httpd -p 127.0.0.1:7000 -h /www
httpd -p 80 -h /www
exec httpd -f -p $(awk '$2 == "api" { print $1 }' /etc/hosts):8000 -h /www`,
  // As a service with \`tcp\`, it is stored before those whose names it needs.
  '/db': `#!/bin/sh
grep -q ' front ' /etc/hosts && grep -q ' api.internal ' /etc/hosts || exit 1
httpd -p 5433 -h /www
exec httpd -f -p 5432 -h /www`,
}
const image = 'image: box:1, pull: never, mode: service, memory: 64'
const projectOf = (revision: string) => `name: shop
services:
  db: { ${image}, start: /db, tcp: [5432] }
  front: { ${image}, any_port: true, port: 8080 }
  api: { ${image}, start: /api, any_port: true, instances: 2, aliases: [api.internal],
    config: { REVISION: ${revision} } }
`

/** Sends requests all through `change`, and returns the first word of each different response. */
async function responsesDuring(change: () => Promise<unknown>, asks: (() => Promise<string>)[]) {
  const seen = new Set<string>()
  let isOver = false
  const clients = asks.map(async ask => {
    for (; !isOver; await Bun.sleep(100)) seen.add((await ask()).replace(/ [\d.]+$/, ''))
  })
  await change().finally(() => {
    isOver = true
  })
  await Promise.all(clients)
  return [...seen].sort()
}

async function apiContainersOf({ docker }: Daemon): Promise<string[]> {
  const all = await docker.listContainers()
  return all.flatMap(({ Command, Id }) => (Command.endsWith('/api') ? Id : [])).sort()
}

async function startCluster(stack: AsyncDisposableStack) {
  const remapped = stack.use(await Daemon.start({ bridge: true, isRemapped: true }))
  const plain = stack.use(await Daemon.start({ bridge: true }))
  for (const one of [remapped, plain])
    await makeServiceImage(one.docker, 'httpd', 'box:1', [], files)
  const cluster = await prepareDockerCluster(stack, [remapped, plain], {
    FND_ELECTION_TIMEOUT: '5s',
  })
  return { remapped, plain, cluster }
}

test('an app reaches every port, through a redeploy, a crash and a drain', async () => {
  await using stack = new AsyncDisposableStack()
  const { remapped, plain, cluster } = await startCluster(stack)
  using user = new Workspace(cluster.node(0), {
    'app.yaml': projectOf('one'),
    'get.js': `export default { fetch: request =>
      fetch(request.headers.get('x-url')).then(one => one.text(), () => 'refused')
        .then(text => new Response(text)) }`,
  })
  const run = async (command: string) =>
    (await user.get('/t/shop/front/cgi-bin/run', { headers: { 'x-command': command } })).trim()
  const who = (address: string, sleepS = 0) =>
    run(`wget -qO- http://${address}/cgi-bin/who?${sleepS}`)
  const fromProcess = async (app: string, address: string, at = 0) =>
    (
      await user.get(`${cluster.node(at).url}/t/${app}/get`, {
        headers: { 'x-url': `http://${address}/cgi-bin/who` },
      })
    ).trim()
  const hasInstances = (daemon: Daemon, count: number) =>
    until(
      async () => (await apiContainersOf(daemon)).length === count,
      `${count} instances`,
      waitMs,
    )
  await user.ok('deploy .')

  for (const address of ['api:8000', 'api', 'api.internal:8000'])
    expect(await who(address)).toStartWith('one ')
  expect(await who('api:8000')).not.toBe(await who('api:8000'))
  for (const closed of ['api:9000', 'api:7000', 'db:5433'])
    expect(await who(closed)).toContain('Connection refused')
  expect(await run('nslookup -type=a api. 127.0.0.11')).toMatch(/api\s+Address: 10\./)
  const hosts = await run('grep " api " /etc/hosts')
  for (const app of ['shop', 'blog']) await user.ok(`deploy get.js --app ${app}`)
  expect(await fromProcess('shop', 'api:8000')).toStartWith('one ')
  // The container's address for the name exists only there. On the host, it is on loopback.
  user.write({
    'find.js':
      "export default async () => (await Bun.dns.lookup('api', { backend: 'libc' }))[0].address",
  })
  await user.ok('deploy find.js --app shop')
  const onHost = `${await user.get('/t/shop/find')}:8000`
  expect(onHost).toStartWith('127.')
  expect(await fromProcess('shop', onHost)).toStartWith('one ')
  expect(await fromProcess('blog', onHost)).toBe('refused')
  // Even without isolation, the address for tunnels is only for the users of a node.
  await user.ok('apps update shop --no-isolated')
  await user.ok('fns update shop/api --annotation fnd-deploy/ports="8000"')
  const [{ address: tunnel }] = (await user.json('fns show shop/api')).tcp
  expect(await user.get(`http://${tunnel}/cgi-bin/who`)).toStartWith('one ')
  expect(await fromProcess('blog', tunnel)).toBe('refused')
  expect(await fromProcess('shop', 'front:9000')).toBe('refused')
  await run('httpd -p 9000 -h /www')
  expect(await fromProcess('shop', 'front:9000')).toBe(await run('hostname -i'))
  expect(await user.fails('fns update shop/front --aliases api')).toContain('also the name of api')

  const clients = [() => who('api:8000'), () => who('api:8000', 3)]
  const redeploy = async () => {
    user.write({ 'app.yaml': projectOf('two') })
    await user.ok('deploy .')
    await hasInstances(remapped, 2)
  }
  expect(await responsesDuring(redeploy, clients)).toEqual(['one', 'two'])

  const containers = await apiContainersOf(remapped)
  await cluster.node(0).stop('SIGKILL')
  await cluster.node(0).start()
  await until(async () => (await who('api:8000')).startsWith('two '), 'the adoption', waitMs)
  expect(await run('grep " api " /etc/hosts')).toBe(hosts)
  expect(await apiContainersOf(remapped)).toEqual(containers)
  for (const node of cluster.nodes.slice(1)) await node.start()
  await cluster.waitUntilHealthy()
  // One of the adopted containers makes way for one on the second node.
  await hasInstances(plain, 1)
  await hasInstances(remapped, 1)
  expect(containers).toContain((await apiContainersOf(remapped))[0] ?? '')
  const addresses = await Promise.all(Array.from({ length: 20 }, () => who('api:8000')))
  expect(new Set(addresses).size).toBe(2)

  // The third node has no containers, so its process always connects to another node.
  await user.ok('fns update shop/get --min-instances 1')
  const drain = async () => {
    await user.ok('nodes drain 1')
    await hasInstances(remapped, 0)
    await hasInstances(plain, 2)
  }
  const all = [...clients, () => fromProcess('shop', 'api:8000', 2)]
  expect(await responsesDuring(drain, all)).toEqual(['two'])
  await user.ok('fns update shop/api --instances 1')
  await hasInstances(plain, 1)
  await user.ok('fns update shop/api --instances 3 --volume /data')
  await hasInstances(plain, 3)
  const [victim = ''] = await apiContainersOf(plain)
  await plain.docker.getContainer(victim).remove({ force: true })
  await hasInstances(plain, 3)
  expect(await who('api:8000')).toStartWith('two ')
  await user.ok('stop shop/api')
  expect(await who('api:8000')).toContain('Connection refused')
}, 600_000)

const nginxConf = `user root; pid /tmp/pid; events {}
http {
  access_log off;
  resolver 127.0.0.11;
  upstream pool { server api:3000; keepalive 4; }
  server {
    listen 80;
    proxy_http_version 1.1;
    proxy_set_header Connection "";
    proxy_next_upstream off;
    location / { proxy_pass http://pool; }
    location /resolved { set $target api; proxy_pass http://$target:3000; }
  }
}`
/** It exits at its stop signal, whatever is under way. */
const nodeServer = `require('http').createServer((request, response) => {
  setTimeout(() => response.end(process.env.REVISION), request.url === '/slow' ? 2000 : 0)
}).listen(3000)`

test('nginx loses no request on its kept connections through redeploys', async () => {
  await using daemon = await Daemon.start({ bridge: true })
  await makeServiceImage(daemon.docker, 'nginx', 'front:1', [], {
    '/etc/nginx/nginx.conf': nginxConf,
  })
  await makeServiceImage(daemon.docker, 'node', 'api:1', [], { '/app/server.js': nodeServer })
  await using fnd = await startDockerNode(daemon)
  using user = new Workspace(fnd)
  const deploy = async (front: string, api: string) => {
    user.write({
      'app.yaml': `name: shop
services:
  front: { image: front:1, pull: never, any_port: true, port: 80, config: { REVISION: ${front} } }
  api: { image: api:1, pull: never, any_port: true, port: 3000, config: { REVISION: ${api} } }`,
    })
    await user.ok('deploy .')
    // Each has a second container, which holds its network.
    await until(
      async () => (await daemon.docker.listContainers()).length === 4,
      'the stops',
      waitMs,
    )
  }
  await deploy('one', 'one')
  const clients = ['front/', 'front/', 'front/slow', 'front/resolved', 'api/slow'].map(
    path => () => user.get(`/t/shop/${path}`, { method: 'POST', body: 'order' }),
  )
  expect(await responsesDuring(() => deploy('one', 'two'), clients)).toEqual(['one', 'two'])
  expect(await responsesDuring(() => deploy('two', 'three'), clients)).toEqual(['three', 'two'])
}, 300_000)
