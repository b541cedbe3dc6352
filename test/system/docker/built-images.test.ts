/** An image that a deploy builds in a node's own daemon belongs to its app. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import type Docker from 'dockerode'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { Daemon } from './daemon.ts'
import { startPodman } from './podman.ts'

setDefaultTimeout(180_000)

async function startDocker() {
  const daemon = await Daemon.start()
  const { host, docker } = daemon
  return {
    host,
    docker,
    command: ['docker', '--host', host],
    stop: () => daemon[Symbol.asyncDispose](),
  }
}

const recipe = (page: string): string =>
  `FROM scratch\nCOPY Dockerfile /\nENV PAGE=${page}\nCMD ["/none"]`

describe.each([
  ['Docker', startDocker],
  ['podman', startPodman],
] as const)('with %s', (_, start) => {
  const resources = new AsyncDisposableStack()
  const tokens = new Map<string, string>()
  let docker: Docker
  let fnd: Fnd
  let work: Workspace

  beforeAll(async () => {
    const daemon = resources.adopt(await start(), one => one.stop())
    docker = daemon.docker
    const settings = { FND_DOCKER_NETWORKS: 'none', FND_NETWORK_POOL_SIZE: '0' }
    fnd = resources.use(await Fnd.start({ DOCKER_HOST: daemon.host, ...settings }))
    work = resources.use(
      new Workspace(fnd, {
        'bin/docker': `#!/bin/sh\nexport PATH='${process.env.PATH}'\nexec ${daemon.command.join(' ')} "$@"`,
        'redis/Dockerfile': recipe('redis'),
        'fn/Dockerfile': recipe('fn'),
        'fn/func.yaml': 'schema_version: 20180708\nname: report',
      }),
    )
    chmodSync(join(work.dir, 'bin/docker'), 0o755)
    const env = { DOCKER_HOST: daemon.host, PATH: join(work.dir, 'bin') }
    for (const dir of ['redis', 'fn'])
      await work.ok(`deploy ${dir} --app b --format default --no-check`, { env })
    for (const app of ['a', 'b'])
      tokens.set(app, (await work.json(`tokens create ${app} --role deploy --app ${app}`)).token)
  })
  afterAll(() => resources.disposeAsync())

  const idOf = async (name: string): Promise<string> => (await docker.getImage(name).inspect()).Id

  async function build(name: string, text: string): Promise<void> {
    work.write({ 'own/Dockerfile': text })
    await Bun.$`${work.dir}/bin/docker build --tag ${name} ${work.dir}/own`.quiet()
  }

  /** Returns `ready` or the error's code. With `store`, the app could then download the image. */
  async function prepare(app: string, image: string, store = false): Promise<string> {
    const response = await fetch(`${fnd.url}/fnd/v1/images/prepare`, {
      method: 'POST',
      headers: { authorization: `Bearer ${tokens.get(app)}`, 'content-type': 'application/json' },
      body: JSON.stringify({ app_id: '', image, pull: 'never', store }),
    })
    const { code, status } = Object(await response.json())
    return code ?? status
  }

  test.each(['fnd.invalid/b/redis', 'report'])('only its app gets %s', async name => {
    const { Id: id, RepoTags, RepoDigests } = await docker.getImage(name).inspect()
    expect(await prepare('b', `any@${id}`)).toBe('ready')
    expect(await prepare('a', `any@${id}`)).toBe('image-denied')
    const digests = RepoDigests.flatMap(one => [one, one.replace(/.*@/, 'any@')])
    for (const image of [
      name,
      `any@${id}`,
      id,
      id.slice(0, 19),
      id.slice(7, 19),
      ...RepoTags,
      ...digests,
    ])
      for (const store of [false, true])
        expect(await prepare('a', image, store), image).toMatch(/^image-(denied|not-found)$/)
  })

  test("a function from Fn's API neither runs it nor shows its id", async () => {
    const { url } = await fnd.create('copy', 'report', { app: 'a', settings: { pull: 'never' } })
    const response = await fetch(url, { method: 'POST' })
    expect(await response.json()).toMatchObject({ code: 'image-denied' })
    expect(await work.ok('fns show a/copy --json')).not.toContain(await idOf('report'))
  })

  test('a short name does not mean the build of a function with that name', async () => {
    for (const app of ['a', 'b'])
      for (const image of ['redis', 'b/redis'])
        expect(await prepare(app, image)).toBe('image-not-found')
  })

  test('a build of an earlier release is known by its name', async () => {
    await build('fnd.invalid/b/old', recipe('old'))
    const image = `any@${await idOf('fnd.invalid/b/old')}`
    expect([await prepare('a', image), await prepare('b', image)]).toEqual([
      'image-denied',
      'ready',
    ])
  })

  test("the operator's own image is open to all, even if it is based on a build", async () => {
    await build('mine', 'FROM fnd.invalid/b/redis\nENV MORE=1')
    expect(await prepare('a', 'mine')).toBe('ready')
  })
})
