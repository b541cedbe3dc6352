/** Compose deploys that fail and are repeated, or that wait for each other. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { sharedDockerNode } from '../docker/shared.ts'

setDefaultTimeout(300_000)

const { daemon, fnd } = await sharedDockerNode(docker =>
  makeServiceImage(docker, 'httpd', 'box:1', ['CMD ["httpd", "-f", "-p", "8080"]']),
)
const options = { env: { DOCKER_HOST: daemon.host } }

const box = 'image: box:1, pull_policy: never, stop_signal: SIGKILL'
const awaitGo = 'until [ -e /data/go ]; do sleep 0.1; done'

test('an interrupted deploy and its repeat are undone together', async () => {
  const composeOf = (release: number, mounts = '') => `name: shop
services:
  db: {${box}, ports: [8080], volumes: ['rows:/data']}
  migrate:
    {${box}, environment: {RELEASE: '${release}'}, volumes: ['rows:/data'], depends_on: [db],
     command: [sh, -c, 'echo migrating; ${release > 1 ? awaitGo : 'true'}']}
  web:
    {${box}, environment: {RELEASE: '${release}'}, volumes: [${mounts}],
     depends_on: {migrate: {condition: service_completed_successfully}}}
volumes: {rows: , uploads: }`
  using work = new Workspace(fnd, { 'compose.yaml': composeOf(1) })
  await work.ok('deploy compose.yaml', options)
  work.write({ 'compose.yaml': composeOf(2, "'uploads:/uploads'") })
  const interrupted = work.start('deploy compose.yaml', options)
  await interrupted.prints('migrating')
  await interrupted.interrupt()
  await work.ok('exec shop/db -- touch /data/go', options)
  await work.ok('deploy compose.yaml', options)

  const { stderr, code } = await work.run('rollback shop', options)
  expect(code, stderr).toBe(0)
  expect(stderr).toMatch(/--before-deploy 2\nan earlier deploy has failed.* --snapshots db=\d+\n/)
  expect(stderr).toMatch(/web no longer mounts uploads; its files stay in the volume/)
  expect(stderr).not.toContain('volumes rm')
  for (const name of ['migrate', 'web'])
    expect(await work.ok(`exec shop/${name} -- sh -c export`, options)).toContain("RELEASE='1'")
})

test('a deploy that has waited notices the file and the secret that it lacks', async () => {
  const compose = `name: blog
services:
  web: {${box}, ports: [8080], environment: {TOKEN: '\${TOKEN:-none}'}}`
  const hosts = 'services: {web: {x-fnd: {host: blog.example}}}'
  using work = new Workspace(fnd, { 'compose.yaml': compose, 'fnd.yaml': hosts })
  await work.ok('deploy compose.yaml', options)
  const withToken = { env: { ...options.env, TOKEN: 'a-long-secret-value' } }
  const { id } = await fnd.api('POST', '/fnd/v1/deploy-locks/blog')
  const ends = []
  for (const [files, own] of [
    ['compose.yaml fnd.yaml', withToken],
    ['compose.yaml', withToken],
    ['compose.yaml fnd.yaml', options],
  ] as const) {
    const deploy = work.start(`deploy ${files}`, own)
    await deploy.prints('waiting for another deploy')
    ends.push(deploy.ended)
  }
  await fnd.api('DELETE', `/fnd/v1/deploy-locks/blog/${id}`)
  const [first, second, third] = await Promise.all(ends)
  expect(first).toStartWith('0 ')
  expect(second).toMatch(/^0 .*deployed with fnd.yaml, which this command lacks/s)
  expect(third).toMatch(/^2 .*would lose the secret TOKEN/s)
  expect(await work.ok('triggers list')).toContain('blog.example')
})
