/**
 * Behaviour that differs between daemons, tested on each kind. `PATH` selects the versions of
 * dockerd and podman, and FND_TEST_DAEMON gives dockerd a daemon.json.
 */

import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { pack } from 'tar-stream'
import { Container } from '../../../src/exec/docker/container/container.ts'
import { ContainerStdio, stdinOf } from '../../../src/exec/docker/stdio/container-stdio.ts'
import { Collector } from '../../contract/driver.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { cli } from '../../tls/clients.ts'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { followProgress, makeImages } from './images.ts'
import { type Node, newImage, openNode, outcomeOf, specOf } from './images-of-apps.ts'
import { startPodman } from './podman.ts'
import { Registry } from './registry.ts'
import { startDockerNode } from './shared.ts'

setDefaultTimeout(120_000)

let builder: Daemon
let registry: Registry

beforeAll(async () => {
  builder = await Daemon.start({ bridge: true })
  registry = await Registry.start({ address: builder.gateway ?? '' })
  await makeImages(builder.docker, ['fn-static'])
  const tar = pack()
  tar.entry({ name: 'tmp', type: 'directory', mode: 0o755 })
  tar.entry({ name: 'busybox', mode: 0o755 }, readFileSync(Bun.which('busybox') ?? ''))
  tar.finalize()
  const script = '/busybox cp /busybox /tmp/echo && /tmp/echo ran'
  const changes = [`ENTRYPOINT ["/busybox", "sh", "-c", "${script}"]`]
  const image = { repo: 'closed-tmp', tag: '1', changes }
  await followProgress(builder.docker, await builder.docker.importImage(Readable.from(tar), image))
})
afterAll(async () => {
  await registry?.stop()
  await builder?.stop()
})

describe.each([
  ['dockerd', () => Daemon.start({ bridge: true })],
  ['dockerd with userns-remap', () => Daemon.start({ bridge: true, isRemapped: true })],
  ['podman', startPodman],
])('%s', (kind, start) => {
  let daemon: Pick<Daemon, 'host' | 'docker' | 'stop'>
  let fnd: Fnd
  beforeAll(async () => {
    daemon = await start()
    // podman's bridge would change the firewall of the machine.
    const network = kind === 'podman' ? { FND_DOCKER_NETWORKS: 'none' } : {}
    fnd = await startDockerNode(daemon, network)
  })
  afterAll(async () => {
    await fnd?.[Symbol.asyncDispose]()
    await daemon?.stop()
  })

  /** Copies an image from the builder into the daemon, under a name that the registry lacks. */
  async function loaded(name: string): Promise<string> {
    const repo = `${registry.name}/${name}`
    await builder.docker.getImage(`${name}:1`).tag({ repo, tag: '1' })
    const archive = await builder.docker.getImage(`${repo}:1`).get()
    await followProgress(daemon.docker, await daemon.docker.loadImage(archive))
    return `${repo}:1`
  }
  const responseOf = async (url: string) =>
    (await fetch(url, { method: 'POST', body: 'hi' })).text()

  test('an image that is in no registry can be deployed and called', async () => {
    const image = await loaded('fn-static')
    const client = { FND_URL: fnd.url, FND_TOKEN: fnd.token }
    expect(await cli(client, 'deploy', '--image', image)).toMatchObject({ code: 0 })
    expect(await responseOf(`${fnd.url}/t/default/fn-static`)).toBe('hi')
  })

  test('pooled networks are joined, and leave no untagged image', async () => {
    // The pool is filled once the node has run an image.
    const image = await loaded('fn-static')
    expect(await responseOf((await fnd.create('first', image)).url)).toBe('hi')
    const list = () => daemon.docker.listContainers()
    const hasHolders = async () =>
      (await list()).filter(one => one.Names[0]?.includes('fnd-net-')).length >= 2
    await until(hasHolders, 'two network holders run', 30_000)
    const fn = await fnd.create('joined', image)
    expect(await responseOf(fn.url)).toBe('hi')
    const own = (await list()).find(one => one.Labels['fnd.io/fn-id'] === fn.id)
    const { HostConfig } = await daemon.docker.getContainer(own?.Id ?? '').inspect()
    expect(HostConfig.NetworkMode).toStartWith('container:')
    expect(await daemon.docker.listImages({ filters: { dangling: ['true'] } })).toEqual([])
  })

  test('/tmp is writable and executable, whatever its mode in the image', async () => {
    const fn = await fnd.create('tmp', await loaded('closed-tmp'), {
      settings: { format: 'default' },
    })
    expect(await responseOf(fn.url)).toBe('ran\n')
  })

  async function startWithInput({ engine }: Node, command: string[]) {
    const { id } = await daemon.docker.createContainer({
      Image: await loaded('closed-tmp'),
      Entrypoint: command,
      OpenStdin: true,
      StdinOnce: true,
      HostConfig: { NetworkMode: 'none' },
    })
    const stdout = new ContainerStdio()
    const container = new Container({ engine, id, instanceId: id, output: new Collector(), stdout })
    await container.start()
    return { container, stdout }
  }

  test('a program reads exactly the input that it is sent', async () => {
    await using node = openNode(daemon)
    const { container, stdout } = await startWithInput(node, ['/busybox', 'cat'])
    const stdin = stdinOf(container.streams.stdin)
    await stdin.write(Buffer.from('rows'))
    stdin.end()
    expect(await new Response(stdout.stdout).text()).toBe('rows')
    await container.removed
  })

  test('output is complete when the program has exited before its input is written', async () => {
    await using node = openNode(daemon)
    const { container, stdout } = await startWithInput(node, [
      '/busybox',
      'sh',
      '-c',
      '/busybox sleep 0.3; echo ran',
    ])
    // Blocks like a busy server, so that the write precedes the read of the output.
    Bun.sleepSync(1500)
    await Promise.allSettled([stdinOf(container.streams.stdin).write(Buffer.from('unread'))])
    expect(await new Response(stdout.stdout).text()).toBe('ran\n')
    await container.removed
  })

  test('a pinned image is pulled by its digest, only for authorized apps', async () => {
    const name = await registry.push(builder.docker, (await newImage(builder)).name, 'p/pinned:1')
    await using node = openNode(daemon, { credentials: { app: [registry.login] } })
    const { id, pin: digest } = await node.images.prepare(specOf(name), false)
    await daemon.docker.getImage(id).remove({ force: true })
    expect((await node.images.ensure(specOf(name, { digest }))).id).toBe(id)
    const other = await outcomeOf(node.images.ensure(specOf(name, { digest, appId: 'other' })))
    expect(String(other)).toMatch(/auth/i)
    // It has no tag, and another test expects no such image.
    await daemon.docker.getImage(id).remove({ force: true })
  })
})
