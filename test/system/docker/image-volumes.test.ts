/** A deploy keeps each `VOLUME` of a service's image, unless somebody has chosen otherwise. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { shellScript } from '../compose/mounting-stack.ts'
import { makeServiceImage } from './service-images.ts'
import { sharedDockerNode } from './shared.ts'

setDefaultTimeout(400_000)

const { daemon, fnd } = await sharedDockerNode(async docker => {
  const changes = ['CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]', 'EXPOSE 8080']
  const files = { '/www/cgi-bin/sh': shellScript }
  await makeServiceImage(docker, 'httpd', 'plain:1', changes, files)
  await makeServiceImage(docker, 'httpd', 'store:1', [...changes, 'VOLUME /data'], files)
})

const deployOf = (app: string, image: string) =>
  `deploy --image ${image} --pull never --app ${app} --name web --stop-timeout 1s`
const sh = async (user: Workspace, app: string, line: string) =>
  (await user.get(`/t/${app}/web/cgi-bin/sh`, { headers: { 'x-line': line } })).trim()
const volumesOf = async (user: Workspace, app: string) =>
  (await user.ok('volumes')).split('\n').filter(line => line.startsWith(`${app}/`))

test('an image of unknown mode keeps its VOLUME through a crash and a pruning deploy', async () => {
  using user = new Workspace(fnd, {
    'app.yaml':
      'name: found\nservices: { web: { image: "store:1", pull: never, stop_timeout: 1s } }',
  })
  await user.ok('deploy')
  await sh(user, 'found', 'echo rows > /data/file')
  const isKept = async () => (await sh(user, 'found', 'cat /data/file')) === 'rows'
  for (const id of await daemon.appContainerIds()) await daemon.docker.getContainer(id).kill()
  await until(isKept, 'the service runs again with its file', 60_000)
  await user.ok('diff --prune --exit-code')
  await user.ok('deploy --prune --config A=1')
  expect(await isKept()).toBe(true)
})

test('a later image gets a volume too, but not in a service from before that default', async () => {
  using user = new Workspace(fnd)
  for (const app of ['later', 'older']) await user.ok(`${deployOf(app, 'plain:1')} --mode service`)
  expect(await volumesOf(user, 'later')).toEqual([])
  await user.ok('fns update older/web --annotation fnd-deploy/discards-image-volumes=true')
  await user.ok(deployOf('later', 'store:1'))
  expect(await volumesOf(user, 'later')).toHaveLength(1)
  expect((await user.run(deployOf('older', 'store:1'))).stderr).toContain('/data is discarded')
  expect(await volumesOf(user, 'older')).toEqual([])
})

test('a service with several instances must choose', async () => {
  using user = new Workspace(fnd)
  const deploy = `${deployOf('many', 'store:1')} --mode service`
  expect(await user.fails(`${deploy} --min-instances 2`)).toContain('--no-keep-image-volumes')
  await user.ok(`${deploy} --min-instances 2 --no-keep-image-volumes`)
  await user.ok(deploy)
  expect(await volumesOf(user, 'many')).toEqual([])
})
