/** Ordinary images run as web services. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { readFile } from 'node:fs/promises'
import { sharedWorkspace, Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { makeImage } from './images.ts'
import { makeServiceImage, makeServiceImages } from './service-images.ts'
import { sharedDockerNode, withoutNetworkPool } from './shared.ts'

setDefaultTimeout(180_000)

// A function that starts slowly on a loaded machine must not be taken for a service.
const env = { ...withoutNetworkPool, FND_HOT_START_TIMEOUT_MSECS: '60000' }
const { daemon, fnd } = await sharedDockerNode(
  docker => makeServiceImages(docker, ['httpd', 'nginx', 'node']),
  env,
)
const work = sharedWorkspace(fnd)

const deployLine = (app: string, image: string, flags = '') =>
  `deploy --image ${image} --pull never --app ${app} --name web ${flags}`.trim()
const eventually = (check: () => Promise<boolean>, what: string) => until(check, what, 60_000)
const prints = (line: string, text: string) =>
  eventually(async () => (await work.run(line)).stdout.includes(text), `${line} prints ${text}`)
const serves = (url: string, text: string) =>
  eventually(async () => (await work.get(url)) === text, `${url} serves ${text}`)

test('nginx is detected, drops root, logs through links and gets its STOPSIGNAL', async () => {
  const { fn_id } = await work.json(deployLine('proxy', 'like-nginx:1'))
  expect(await work.get('/t/proxy/web/index.html')).toBe('hello from nginx')
  await prints('logs proxy/web', 'GET /index.html')
  const [running] = await daemon.containersOf(fn_id)
  const { HostConfig, Mounts } = await daemon.docker.getContainer(running?.Id ?? '').inspect()
  expect(HostConfig).toMatchObject({ Privileged: false, CapDrop: ['ALL'], Memory: 512 * 2 ** 20 })
  expect([...Mounts, ...Object.keys(HostConfig.PortBindings ?? {})]).toEqual([])
  await work.ok('stop proxy/web')
  await prints('logs proxy/web', '(SIGQUIT) received')
  expect(await work.ok('logs proxy/web')).not.toContain('will not be kept')
})

test("Fn's image stays a function although it has an EXPOSE", async () => {
  const changes = ['ENTRYPOINT ["/fn-static"]', 'EXPOSE 8080']
  await makeImage(daemon.docker, { base: 'static', repo: 'exposed', tag: '1', changes })
  const { fn_id } = await work.json(deployLine('old', 'exposed:1'))
  expect(await work.get('/t/old/web', { method: 'POST', body: 'echo' })).toBe('echo')
  expect(await fnd.api('GET', `/fnd/v1/fns/${fn_id}`)).toMatchObject({ is_service: false })
  // Another test kills fnd, which would leave the directory of this function's socket mounted.
  await work.ok('stop old/web')
  const mounts = () => readFile('/proc/self/mountinfo', 'utf8')
  await eventually(async () => !(await mounts()).includes(`${fnd.dataDir}/iofs-`), 'no socket')
})

test('a deploy says why an image does not serve', async () => {
  // Released versions deployed such an image, and it may be a function that lacks a secret.
  const unsure = await work.run(deployLine('unsure', 'like-node:1', '--config CRASH=1'))
  expect(unsure).toMatchObject({ code: 0, stderr: expect.stringMatching(/neither.*exit code 1/s) })
  const crash = await work.fails(
    deployLine('bad', 'like-node:1', '--mode service --config CRASH=1'),
  )
  expect(crash).toMatch(/nothing was changed: exit code 1.*told to crash/s)
  await makeServiceImage(daemon.docker, 'httpd', 'local:1', ['CMD exec httpd -f -p 127.0.0.1:81'])
  const local = await work.fails(deployLine('bad', 'local:1', '--port 81 --start-timeout 3'))
  expect(local).toContain('listen on 0.0.0.0')
  const file = await work.fails(deployLine('bad', 'local:1', '--port 81 --volume /etc/passwd'))
  expect(file).toContain('/etc/passwd is a file in the image')
  work.write({ 'typo/Dockerfile': 'FROM like-httpd:1\nCMD ["htpd"]' })
  const typo = await work.fails('deploy typo', { env: { DOCKER_HOST: daemon.host } })
  expect(typo).toContain('nothing was changed: exit code 127')
})

test('a project runs a release command, a worker and one-off commands, with Redis', async () => {
  const count = `#!/bin/sh\nrest=\${REDIS_URL#*default:}
reply=$(printf 'AUTH %s\\r\\nINCR n\\r\\nQUIT\\r\\n' \${rest%@*} | nc 127.0.0.1 \${rest##*:})
echo $FND_PROCESS $(echo "$reply" | grep :)`
  await makeServiceImage(daemon.docker, 'httpd', 'counter:1', [], { '/count': count })
  work.write({
    'shop/app.yaml': `name: shop
redis: true
functions:
  web:
    image: counter:1
    pull: never
    commands:
      release: /count
      worker: /count && sh -c 'trap "echo finished; exit" TERM; sleep 1000 & wait'; exit
  pages: {image: 'like-nginx:1', pull: never, health_path: /index.html}
`,
  })
  const { stderr, code } = await work.run('deploy shop')
  expect({ stderr, code }).toEqual({ stderr: expect.stringContaining('release :1'), code: 0 })
  expect(stderr).not.toContain('warning')
  expect(await work.get('/t/shop/web/')).toBe('hello from httpd')
  expect(await work.get('/t/shop/pages/index.html')).toBe('hello from nginx')
  await prints('logs shop/web', 'worker.1 :2')
  expect(await work.ok('deploy shop --prune')).toContain('no changes')
  const stdin = '/count; echo aside >&2; exit 7'
  expect(await work.run('exec shop/web -- sh', { stdin })).toEqual({
    stdout: 'exec :3\r\n',
    stderr: expect.stringMatching(/^aside\n(?:hint: .*fnd enter.*\n)?$/),
    code: 7,
  })
  for (const name of ['web', 'pages']) await work.ok(`stop shop/${name}`)
  await prints('logs shop/web', 'finished')
})

test('a VOLUME that is not kept is named, and leaves nothing in the daemon', async () => {
  await makeServiceImage(daemon.docker, 'httpd', 'store:1', ['VOLUME /srv/data'])
  const hidden = await work.fails(deployLine('store', 'store:1', '--mode service --volume /srv'))
  expect(hidden).toContain("store:1: the image's VOLUME /srv/data would not be kept inside /srv")
  const { stderr } = await work.run(
    deployLine('store', 'store:1', '--mode service --no-keep-image-volumes'),
  )
  expect(stderr).toContain('keep it with --volume /srv/data')
  expect(await work.get('/t/store/web/')).toBe('hello from httpd')
  await work.ok('stop store/web')
  await eventually(async () => !(await daemon.docker.listVolumes()).Volumes?.length, 'no volumes')
})

test('written files are reported, taken over by a volume, and survive crashes', async () => {
  const file = '/t/notes/web/app/data/notes.db'
  const { fn_id } = await work.json(deployLine('notes', 'like-node:1', '--mode service'))
  const socket = new WebSocket(`${fnd.url.replace('http', 'ws')}/t/notes/web/`)
  const message = await new Promise(resolve => socket.addEventListener('message', resolve))
  expect((message as MessageEvent).data).toBe('hi')
  socket.close()
  expect(await work.get(file, { method: 'PUT', body: 'one' })).toBe('')
  await prints('logs notes/web', 'wrote /app/data/notes.db')
  await work.ok('fns update notes/web --volume data --yes')
  expect(await work.get(file)).toBe('one')
  expect(await work.ok('exec notes/web -- stat -c %u:%a data data/seed')).toBe(
    '1001:750\n1001:600\n',
  )
  expect(await work.get(file, { method: 'PUT', body: 'two' })).toBe('')

  expect(await work.fails('fns update notes/web --config CRASH=1')).toContain('told to crash')
  await serves(file, 'two')
  await fnd.stop('SIGKILL')
  await fnd.start()
  await serves(file, 'two')
  expect(await daemon.containersOf(fn_id)).toHaveLength(1)
  await daemon.kill()
  expect(await work.get(file, { method: 'PUT', body: 'three' })).toBe('')
  await daemon.start()
  await serves(file, 'three')
})

test('the volume of a process goes to the user of the image that replaces it', async () => {
  const server = "require('http').createServer((_, out) => out.end()).listen(process.env.PORT)"
  work.write({ 'web/Procfile': 'web: node main.js', 'web/main.js': server, 'web/data/old': 'kept' })
  await work.ok('deploy web --app moved --volume data')
  expect(await work.get('/t/moved/web/')).toBe('')
  await work.ok(deployLine('moved', 'like-node:1', '--mode service'))
  await serves('/t/moved/web/app/data/old', 'kept')
  expect(await work.get('/t/moved/web/app/data/old', { method: 'PUT', body: 'new' })).toBe('')
})

test('an operator can forbid root, under any name', async () => {
  const env = { DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' }
  await using strict = await Fnd.start({ ...env, FND_FORBID_CONTAINER_ROOT: '1' })
  using own = new Workspace(strict)
  const files = { '/etc/passwd': 'app:x:0:0::/:/bin/sh\n' }
  await makeServiceImage(daemon.docker, 'httpd', 'alias:1', ['USER app'], files)
  expect(await own.fails(deployLine('a', 'alias:1', '--mode service'))).toContain('runs as root')
  await own.ok(deployLine('a', 'like-node:1', '--port 3000'))
  expect(await own.get('/t/a/web/proc/self/status')).toMatch(/Uid:\t1001\t.*CapBnd:\t0+400\n/s)
  expect(await strict.stop()).toBe(0)
})
