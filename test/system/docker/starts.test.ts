/** Images start and stop as they do under `docker run`. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { text } from 'node:stream/consumers'
import { sharedWorkspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { makeImage as makeFnImage } from './images.ts'
import { openNode, specOf } from './images-of-apps.ts'
import { makeServiceImage } from './service-images.ts'
import { sharedDockerNode, withoutNetworkPool } from './shared.ts'

setDefaultTimeout(180_000)

const env = { ...withoutNetworkPool, FND_HOT_START_TIMEOUT_MSECS: '60000' }
const { daemon, fnd } = await sharedDockerNode(undefined, env)
const work = sharedWorkspace(fnd)

const script = (...lines: string[]) => `#!/bin/sh\n${lines.join('\n')}\n`
const serve = 'httpd -f -p $PORT -h /www'
const deployOf = (app: string, flags = '--mode service') =>
  `deploy --image ${app}:1 --pull never --app ${app} --name web ${flags}`.trim()
const makeImage = (app: string, changes: string[], files: Record<string, string> = {}) =>
  makeServiceImage(daemon.docker, 'httpd', `${app}:1`, changes, files)
const logs = (app: string, text: string) =>
  until(async () => (await work.ok(`logs ${app}/web`)).includes(text), text, 60_000)

async function runIn(fnId: string, line: string): Promise<void> {
  await until(async () => (await daemon.containersOf(fnId)).length === 1, 'a container', 60_000)
  const [running] = await daemon.containersOf(fnId)
  const container = daemon.docker.getContainer(running?.Id ?? '')
  await (await container.exec({ Cmd: ['/bin/sh', '-c', line] })).start({ Detach: true })
}

test.each([
  ['list', 'CMD true && /server && true', ''],
  ['nested', 'CMD /outer; true', '--no-init'],
])('a server behind a shell gets the signal and time to stop: %s', async (app, cmd, flag) => {
  await makeImage(app, [cmd], {
    '/server': script("trap 'sleep 1; echo closed; exit' TERM", `${serve} &`, 'wait'),
    '/outer': script('/server', 'true'),
  })
  await work.ok(deployOf(app, `--mode service --stop-timeout 100 ${flag}`))
  expect(await work.get(`/t/${app}/web/`)).toBe('hello from httpd')
  await work.ok(`stop ${app}/web`)
  await logs(app, 'closed')
})

test('an image that must be PID 1 is told of --no-init, and starts with it', async () => {
  await makeImage('first', ['ENTRYPOINT ["/entry"]', 'CMD ["/init"]'], {
    '/entry': script('exec "$@"'),
    '/init': script('[ $$ = 1 ] || { echo can only run as pid 1; exit 1; }', `exec ${serve}`),
  })
  expect(await work.fails(deployOf('first'))).toContain('pass --no-init')
  expect((await work.run(deployOf('first', ''))).stderr).toContain('pass --no-init')
  await work.ok(deployOf('first', '--no-init --stop-timeout 1'))
  expect(await work.get('/t/first/web/')).toBe('hello from httpd')
})

test('a skipped entry point is named, and --entrypoint uses it', async () => {
  await makeImage('entered', ['ENTRYPOINT ["/entry"]', 'CMD []'], {
    '/entry': script('export WORD=prepared', 'exec "$@"'),
    '/start': script('echo -n "word=$WORD" > /www/index.html', `exec ${serve}`),
  })
  const skipped = await work.run(deployOf('entered', '--start /start'))
  expect(skipped.stderr).toMatch(/warning: .*is skipped for web.*--entrypoint \/entry /)
  expect(await work.get('/t/entered/web/')).toBe('word=')
  const used = await work.run(deployOf('entered', '--start /start --entrypoint /entry'))
  expect(used.stderr).not.toContain('is skipped')
  expect(await work.get('/t/entered/web/')).toBe('word=prepared')
})

test.each(['--init', '--no-init'])('a missing --entrypoint is explained, with %s', async flag => {
  await makeImage('missing', [`CMD ${serve}`])
  for (const program of ['/absent', 'absent']) {
    const message = await work.fails(deployOf('missing', `--entrypoint ${program} ${flag}`))
    expect(message).toContain('check the path in --entrypoint')
  }
})

test('with many layers, --disk counts what is written, but not a change of owner', async () => {
  const files = { '/app/lib/large': 'x'.repeat(6e6) }
  await makeImage('layered', [`CMD chown -R node /app && exec ${serve}`], files)
  const { Config } = await daemon.docker.getImage('layered:1').inspect()
  for (let layer = 0; layer < 75; layer++) {
    const container = await daemon.docker.createContainer({ Image: 'layered:1' })
    const archive = await new Bun.Archive({ [`layer${layer}`]: 'x' }).bytes()
    await container.putArchive(Buffer.from(archive), { path: '/' })
    await container.commit({ repo: 'layered', tag: '1', _body: Config })
    await container.remove()
  }
  const { fn_id } = await work.json(deployOf('layered', '--mode service --disk 4'))
  // The note about this file shows that a scan has seen the copies, and let them pass.
  await runIn(fn_id, 'echo row > /app/shop.db')
  await logs('layered', '/app/shop.db')
  expect(await work.ok('logs layered/web')).not.toContain('wrote more than')
  await runIn(fn_id, 'head -c 3600000 /app/lib/large > /app/access.log')
  const warning = /layered\/web has used 8\d% of its --disk .* is \/app\/access.log \(3 MiB\)/
  await until(async () => warning.test((await work.run('status')).stdout), 'the warning', 60_000)
  await runIn(fn_id, 'cp -p /app/lib/large /app/lib/copy')
  await logs('layered', 'wrote more than 4 MiB')
  expect(await work.ok('logs layered/web --show-process')).toContain(
    '[web v1] fnd: its largest file is /app/lib/copy',
  )
  // It would start again, and another test counts the daemon's starts.
  await work.ok('stop layered/web --yes')
})

test('an image that cannot start is down, and later gets the defaults of a service', async () => {
  await makeImage('broken', ['EXPOSE 80', `CMD [ -n "$KEY" ] && exec ${serve}`])
  const deploy = deployOf('broken', '--host broken.example')
  await work.ok(deploy)
  expect(await work.ok('fns')).toMatch(/broken\/web .*down/)
  await work.ok(deploy)
  work.write({
    'half/app.yaml': "name: half\nfunctions:\n  web: { image: 'broken:1', pull: never }",
  })
  await work.ok('deploy half')
  await work.ok(`${deploy} --config KEY=1`)
  expect(await work.json('fns show broken/web')).toMatchObject({
    is_service: true,
    memory: 512,
    idle_timeout: 3600,
    annotations: { 'fnd.io/always-on': true },
  })
})

test('the trial start of an FDK image serves the first call, also in a project', async () => {
  const changes = ['ENTRYPOINT ["/fn-static"]']
  await makeFnImage(daemon.docker, { base: 'static', repo: 'fdk', tag: '1', changes })
  work.write({ 'kept/app.yaml': "name: kept\nfunctions:\n  web: { image: 'fdk:1', pull: never }" })
  for (const [app, line] of Object.entries({ fdk: deployOf('fdk', ''), kept: 'deploy kept' })) {
    const since = Date.now() / 1000
    await work.ok(line)
    expect(await work.get(`/t/${app}/web`, { method: 'POST', body: 'echo' })).toBe('echo')
    const filters = { event: ['start' as const] }
    const events = await daemon.docker.getEvents({ since, until: Date.now() / 1000, filters })
    // The first start has no network, and only finds out that the image is a function.
    expect((await text(events)).match(/"fnd.io\/fn-id"/g)).toHaveLength(2)
  }
})

test('an image beyond the size limit is refused before all of it is written', async () => {
  await makeImage('large', [], { '/large': 'x'.repeat(20e6) })
  await using node = openNode(daemon, {})
  let isRead = false
  const saving = node.images.save(specOf('large:1'), 2 ** 20, async () => {
    isRead = true
  })
  await expect(saving).rejects.toMatchObject({ code: 'bundle-too-large' })
  expect(isRead).toBe(false)
  // A file that was left open would be reported now.
  Bun.gc(true)
})
