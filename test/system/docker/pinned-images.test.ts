/** Which services of a project follow their tags, with a real daemon and registry. */
import { expect, test } from 'bun:test'
import { alwaysFreshMs } from '../../../src/exec/docker/images/images.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { shared } from '../../shared.ts'
import { Registry } from './registry.ts'
import { makeServiceImage } from './service-images.ts'
import { sharedDockerNode } from './shared.ts'

const { daemon, fnd } = await sharedDockerNode()
const registry = shared(await Registry.start({ address: daemon.gateway ?? '' }))

/** The image prints `text` at each start, and keeps it in /text. */
async function publish(name: string, text: string): Promise<void> {
  const start = `#!/bin/sh\necho started ${text}\nexec httpd -f -p 5432 -h /tmp`
  const files = { '/start': start, '/text': text }
  await makeServiceImage(daemon.docker, 'httpd', `built:${text}`, ['CMD ["/start"]'], files)
  await registry.push(daemon.docker, `built:${text}`, name)
  await daemon.docker.getImage(`built:${text}`).remove()
}

const project = (tag: string, cache = true) => ({
  'app.yaml': `name: shop
services:
  db: { image: '${registry.name}/store:${tag}', volumes: [/data], tcp: [5432] }
  ${cache ? `cache: { image: '${registry.name}/store:1', tcp: [5432] }` : ''}`,
})

test('a database keeps its image until the file or the user asks for another', async () => {
  using work = new Workspace(fnd, project('1'))
  const login = (password: string) =>
    work.ok(
      `registries set shop ${registry.name} --username ${registry.username} --password-stdin`,
      {
        stdin: password,
      },
    )
  const textOf = async (name: string) => (await work.ok(`exec shop/${name} -- cat /text`)).trim()
  const dbStarts = async () => (await work.ok('logs shop/db')).match(/started \w+/g)
  await publish('store:1', 'old')
  await work.ok('apps create shop')
  await login(registry.password)
  await work.ok('deploy')
  const firstStarts = await dbStarts()
  expect(firstStarts).toContain('started old')

  await publish('store:1', 'new')
  await Bun.sleep(alwaysFreshMs)
  expect(await work.run('deploy')).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/^db keeps its image, although .* deploy with --update-images$/m),
  })
  expect([await textOf('db'), await textOf('cache')]).toEqual(['old', 'new'])

  await login('wrong')
  expect(await work.fails('deploy')).toContain('error: cache: ')
  work.write(project('1', false))
  expect(await work.run('deploy')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('warning: db keeps its image; cannot look for a newer one: '),
  })
  expect(await work.fails('deploy --update-images')).toContain('error: db: ')
  expect(await dbStarts()).toEqual(firstStarts)

  await login(registry.password)
  await work.ok('deploy --update-images')
  expect(await textOf('db')).toBe('new')
  expect((await work.run('deploy')).stderr).not.toContain('keeps its image')

  await publish('store:2', 'next')
  work.write(project('2', false))
  await work.ok('deploy')
  expect(await textOf('db')).toBe('next')
}, 240_000)
