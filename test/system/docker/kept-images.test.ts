/** Which images stay in the daemon, which are removed, and what is loaded at the start. */

import { afterAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdtempSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { StartError } from '../../../src/base/errors.ts'
import { shared } from '../../shared.ts'
import { until } from '../../until.ts'
import { type Node, newImage, openNode, outcomeOf, pushNewImage, specOf } from './images-of-apps.ts'
import { Registry } from './registry.ts'
import { sharedDaemon } from './shared.ts'

const dir = mkdtempSync(join(tmpdir(), 'fnd-kept-'))

setDefaultTimeout(120_000)

const daemon = await sharedDaemon()
const registry = shared(await Registry.start({ address: daemon.gateway ?? '' }))
afterAll(() => rmSync(dir, { recursive: true, force: true }))

let pushed = 0
const inRegistry = () => pushNewImage(daemon, registry, `kept/image${++pushed}:1`)

async function exists(name: string): Promise<boolean> {
  return daemon.docker
    .getImage(name)
    .inspect()
    .then(
      () => true,
      () => false,
    )
}

/** Opens a node with no image budget, so that every removable image is removed. */
function nodeWithoutImageBudget(env: Record<string, string> = {}, graceMs = 1000): Node {
  return openNode(daemon, {
    env: { FN_DOCKER_AUTH: registry.dockerConfig, FND_MAX_IMAGE_BYTES: '1', ...env },
    graceMs,
  })
}

describe('above the limit', () => {
  test('the least recently used image is removed first, if fnd pulled it', async () => {
    // Far longer than a pull takes, because real time adds to the skipped time.
    await using node = nodeWithoutImageBudget({}, 100_000)
    const operators = await newImage(daemon)
    await node.images.ensure(specOf(operators.name))
    const [old, young, last] = [await inRegistry(), await inRegistry(), await inRegistry()]
    await node.images.ensure(specOf(old.name, { fnId: 'old' }))
    await node.images.ensure(specOf(young.name, { fnId: 'young' }))
    expect([await exists(old.name), await exists(young.name)]).toEqual([true, true])
    node.advanceClock(60_000)
    await node.images.ensure(specOf(young.name, { fnId: 'young' }))
    node.advanceClock(60_000)
    await node.images.ensure(specOf(last.name))
    await until(async () => !(await exists(old.name)))
    expect(await exists(young.name)).toBe(true)
    expect(await exists(last.name)).toBe(true)
    expect(await exists(operators.name)).toBe(true)
    await until(() => node.images.stats.removed === 1)
    expect(node.images.stats).toMatchObject({ images: 2, removed: 1 })
    expect(await outcomeOf(node.images.ensure(specOf(old.name)))).toBe('ok')
  })

  test('images that are in use or exempt are kept', async () => {
    const exempt = await inRegistry()
    // No image may become removable during the pulls, before it has been marked as in use.
    const env = { FN_IMAGE_CLEAN_EXEMPT_TAGS: exempt.name }
    await using node = nodeWithoutImageBudget(env, 100_000)
    const [running, contained, free] = [await inRegistry(), await inRegistry(), await inRegistry()]
    for (const { name } of [exempt, running, contained, free])
      await node.images.ensure(specOf(name))
    node.images.inUse = () => [running.id]
    const container = await daemon.docker.createContainer({ Image: contained.id })
    node.advanceClock(150_000)
    await node.images.ensure(specOf((await inRegistry()).name))
    await until(async () => !(await exists(free.name)))
    await until(() => node.images.stats.removed === 1)
    for (const { name } of [exempt, running, contained]) expect(await exists(name)).toBe(true)
    await container.remove()
  })

  test('an image that somebody else tagged is kept under that tag', async () => {
    await using node = nodeWithoutImageBudget()
    const { name } = await inRegistry()
    await node.images.ensure(specOf(name))
    await daemon.docker.getImage(name).tag({ repo: 'theirs', tag: '1' })
    node.advanceClock(5000)
    await node.images.ensure(specOf((await inRegistry()).name))
    await until(async () => !(await exists(name)))
    expect(await exists('theirs:1')).toBe(true)
  })

  test('an image whose tag has moved is removed by its id', async () => {
    await using node = nodeWithoutImageBudget()
    const { name, id } = await inRegistry()
    await node.images.ensure(specOf(name))
    const next = await newImage(daemon)
    const repo = name.slice(0, name.lastIndexOf(':'))
    await daemon.docker.getImage(next.name).tag({ repo, tag: '1' })
    node.advanceClock(5000)
    await node.images.ensure(specOf((await inRegistry()).name))
    await until(async () => !(await exists(id)))
    expect(await exists(name)).toBe(true)
  })
})

test('without a limit, pulled images leave a disk that is nearly full', async () => {
  await using node = nodeWithoutImageBudget({ FND_MAX_IMAGE_BYTES: '0' }, 100_000)
  const operators = await newImage(daemon)
  const [old, next] = [await inRegistry(), await inRegistry()]
  for (const { name } of [operators, old]) await node.images.ensure(specOf(name))
  node.advanceClock(150_000)
  const data = join(daemon.dir, 'data')
  const { blocks, bavail, bsize } = statfsSync(data)
  const resize = (bytes: number) => execFileSync('mount', ['-o', `remount,size=${bytes}`, data])
  resize((blocks - bavail) * bsize + 100 * 2 ** 20)
  try {
    await node.images.ensure(specOf(next.name))
    await until(async () => !(await exists(old.name)))
  } finally {
    resize(blocks * bsize)
  }
  expect([await exists(operators.name), await exists(next.name)]).toEqual([true, true])
})

test('an image that somebody else removed is dropped from the records', async () => {
  await using node = nodeWithoutImageBudget({ FND_MAX_IMAGE_BYTES: '0' })
  const { name } = await inRegistry()
  await node.images.ensure(specOf(name))
  await daemon.docker.getImage(name).remove()
  await node.images.ensure(specOf((await inRegistry()).name))
  await until(() => node.images.stats.images === 1)
  expect(node.images.stats.removed).toBe(0)
})

test('the records survive a restart, and corrupt records fail the start', async () => {
  const first = nodeWithoutImageBudget({}, 100_000)
  const { name } = await inRegistry()
  await first.images.ensure(specOf(name))
  await using second = await first.reopen()
  expect(second.images.stats.images).toBe(1)
  for (const text of ['', '{', '{}', '{"version":2,"images":{},"pending":[]}']) {
    await writeFile(join(dir, 'images.json'), text)
    expect(() => openNode(daemon, { dataDir: dir })).toThrow(StartError)
  }
})

describe('an archive of images', () => {
  test('is loaded before any image is looked up', async () => {
    const { name, id } = await newImage(daemon)
    const archive = join(dir, 'images.tar')
    const stream = await daemon.docker.getImage(name).get()
    await writeFile(archive, stream as unknown as AsyncIterable<Uint8Array>)
    await daemon.docker.getImage(name).remove()
    await using node = openNode(daemon, { env: { FN_DOCKER_LOAD_FILE: archive } })
    expect((await node.images.ensure(specOf(name, { pull: 'never' }))).id).toBe(id)
    expect(node.images.stats.images).toBe(0)
  })

  test.each([
    ['is not there', join(dir, 'nothing.tar'), undefined],
    ['is none', join(dir, 'text.tar'), 'no archive'],
  ])('that %s is logged, and blocks nothing', async (_, archive, content) => {
    if (content !== undefined) writeFileSync(archive, content)
    await using node = openNode(daemon, { env: { FN_DOCKER_LOAD_FILE: archive } })
    const { name } = await newImage(daemon)
    expect(await outcomeOf(node.images.ensure(specOf(name)))).toBe('ok')
    expect(node.logLines.join('')).toContain('cannot load the image archive')
  })
})

describe('a credential helper', () => {
  // The search path is fixed when a process starts, so the helper must be in a standard directory.
  const name = `fnd-test-${process.pid}`
  const program = `/usr/local/bin/docker-credential-${name}`
  const helper = (script: string) => {
    writeFileSync(program, `#!/bin/sh\n${script}\n`)
    chmodSync(program, 0o755)
    return { FN_DOCKER_AUTH: JSON.stringify({ credsStore: name }) }
  }
  afterAll(() => rmSync(program, { force: true }))

  test('is queried with the host of the registry', async () => {
    const response = { Username: registry.username, Secret: registry.password }
    const script = `test "$(cat)" = "${registry.name}" && echo '${JSON.stringify(response)}'`
    await using node = openNode(daemon, { env: helper(script) })
    expect(await outcomeOf(node.images.ensure(specOf((await inRegistry()).name)))).toBe('ok')
  })

  test.each([
    ['knows nothing', 'echo credentials not found in native keychain; exit 1', false],
    ['fails', 'echo secret-text; exit 7', true],
  ])('that %s leaves the pull without credentials', async (_, script, isLogged) => {
    await using node = openNode(daemon, { env: helper(script) })
    expect(await outcomeOf(node.images.ensure(specOf((await inRegistry()).name)))).toMatchObject({
      code: 'pull-failed',
    })
    const log = node.logLines.join('')
    expect(log.includes('credential helper failed')).toBe(isLogged)
    expect(log).not.toContain('secret-text')
  })
})

test('a pull recovers when the daemon dies during it and restarts', async () => {
  await using node = openNode(daemon, { credentials: { one: [registry.login] } })
  const { name, id } = await inRegistry()
  registry.requests.length = 0
  registry.delayMs = 200
  const cut = outcomeOf(node.images.ensure(specOf(name, { appId: 'one' })))
  await until(() => registry.requests.some(line => line.includes('/manifests/')))
  registry.hold()
  await until(() => node.images.pulls.length > 0)
  await daemon.kill()
  expect(await cut).toMatchObject({ code: 'docker-unavailable', status: 503 })
  registry.delayMs = 0
  registry.release()
  await daemon.start()
  await until(() => node.engine.state.kind === 'up')
  expect((await node.images.ensure(specOf(name, { appId: 'one' }))).id).toBe(id)
  const stranger = specOf(name, { appId: 'other', pull: 'never' })
  expect(await outcomeOf(node.images.ensure(stranger))).toMatchObject({ code: 'image-denied' })
  expect(await Bun.file(join(node.dataDir, 'images.json')).json()).toMatchObject({ pending: [] })
})
