/** An image with a volume installs itself once, whether or not the deploy names its mode. */
import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { shared } from '../../shared.ts'
import { makeServiceImage } from './service-images.ts'
import { sharedDockerNode } from './shared.ts'

const installs: string[] = []

const { daemon, fnd } = await sharedDockerNode(makeInstallingImages)

/** Stands for a database, in which each app can be installed once. */
const database = shared(
  Bun.serve({
    port: 0,
    hostname: daemon.gateway ?? '',
    fetch({ url }) {
      const app = new URL(url).pathname.slice(1)
      const status = installs.includes(app) ? 409 : 200
      installs.push(app)
      return new Response('', { status })
    },
  }),
)

async function makeInstallingImages(): Promise<void> {
  const start = `#!/bin/sh
set -e
[ -e /data/key ] || { wget -qO- ${database.url}$APP; echo secret > /data/key; echo installed; }
[ -z "$FAIL" ] || { echo told to fail; exit 3; }
exec httpd -f -p $PORT -h /data`
  for (const [image, changes] of Object.entries({ 'exposed:1': ['EXPOSE 80'], 'silent:1': [] }))
    await makeServiceImage(daemon.docker, 'httpd', image, [...changes, 'CMD ["/start"]'], {
      '/start': start,
    })
}

const deployOf = (app: string, image: string) =>
  `deploy --image ${image} --pull never --app ${app} --name web --volume /data --config APP=${app}`

async function expectInstalled(work: Workspace, app: string): Promise<void> {
  expect(await work.get(`/t/${app}/web/key`)).toBe('secret\n')
  expect(installs.filter(one => one === app)).toEqual([app])
  expect(await work.ok(`logs ${app}/web`)).toContain('installed')
}

test('with and without --mode, and in a project', async () => {
  using work = new Workspace(fnd, {
    'app.yaml': `name: project
functions:
  web: { image: 'exposed:1', pull: never, volumes: [/data], config: { APP: project } }\n`,
  })
  await work.ok(`${deployOf('named', 'exposed:1')} --mode service`)
  await work.ok(deployOf('detected', 'exposed:1'))
  await work.ok('deploy .')
  for (const app of ['named', 'detected', 'project']) await expectInstalled(work, app)
}, 240_000)

test('an image without a volume reaches its database only as a service', async () => {
  using work = new Workspace(fnd)
  const start = `#!/bin/sh
wget -qO- ${database.url}mode-\${FN_LISTENER:+function}
exec httpd -f -p $PORT`
  await makeServiceImage(daemon.docker, 'httpd', 'migrates:1', ['CMD ["/start"]'], {
    '/start': start,
  })
  await work.ok('deploy --image migrates:1 --pull never --app migrates --name web')
  expect(new Set(installs.filter(one => one.startsWith('mode-')))).toEqual(new Set(['mode-']))
}, 240_000)

test('a retry finds what a failed first start has written', async () => {
  using work = new Workspace(fnd)
  const deploy = deployOf('retried', 'exposed:1')
  expect(await work.fails(`${deploy} --config FAIL=1`)).toMatch(/exit code 3.*told to fail/s)
  await work.ok(`${deploy} --config FAIL=`)
  await expectInstalled(work, 'retried')
}, 240_000)

test('an image without a port that starts in neither way is deployed as a function', async () => {
  using work = new Workspace(fnd)
  const deploy = deployOf('unsure', 'silent:1')
  expect(await work.run(`${deploy} --config FAIL=1`)).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/neither.*exit code 3/s),
  })
  expect(await work.json('fns show unsure/web')).toMatchObject({ is_service: false, memory: 128 })
  await work.ok(`${deploy} --config FAIL=`)
  await expectInstalled(work, 'unsure')
}, 240_000)
