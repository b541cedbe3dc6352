/** Stored images as far as they need no daemon: archives, uploads, access and references. */
import { expect, test } from 'bun:test'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { entryOfBytes, packTar } from '../../src/base/streams/tar.ts'
import { listSite } from '../../src/bundler/static/list.ts'
import { chooseDockerfile, type DockerfileOptions } from '../../src/cli/deploy/build/dockerfile.ts'
import { configForDaemon, parseImageConfig } from '../../src/store/bundles/images/config.ts'
import { readSavedImage } from '../../src/store/bundles/images/saved.ts'
import { buildIndex, completeEntries } from '../../src/store/bundles/trees/entries.ts'
import { copyTree, framesOf, type SourceTree } from '../../src/store/bundles/trees/frames.ts'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { Workspace } from './workspace.ts'

type Files = Record<string, string | Uint8Array>

const fnd = sharedFnd()

const sha256 = (text: string) => Bun.SHA256.hash(text, 'hex')

function configOf(layers: readonly string[], more = {}): string {
  const rootfs = { type: 'layers', diff_ids: layers.map(one => `sha256:${sha256(one)}`) }
  return JSON.stringify({ architecture: 'amd64', os: 'linux', rootfs, ...more })
}

function read(layers: readonly string[], files: Files, configName = 'c.json') {
  const archive = packTar([
    { header: { name: 'blobs', type: 'directory' } },
    ...Object.entries(files).map(([name, content]) => entryOfBytes({ name }, content)),
    entryOfBytes({ name: configName }, configOf(layers)),
    entryOfBytes({ name: 'manifest.json' }, JSON.stringify([{ Config: configName }])),
  ])
  return readSavedImage(archive, mkdtempSync(join(fnd.dir, 'saved-')))
}

function send(token: string, path: string, init: RequestInit = {}): Promise<Response> {
  return fetch(fnd.url + path, { ...init, headers: { authorization: `Bearer ${token}` } })
}

/** Returns the ids of the objects that the server asked for. */
async function upload(tree: SourceTree, token = fnd.token): Promise<string[]> {
  const sent: string[] = []
  await copyTree(async ({ ids }) => {
    sent.push(...ids)
    const body = Buffer.concat(await Array.fromAsync(framesOf(tree, ids)))
    const response = await send(token, `/fnd/v1/trees/${tree.hash}`, { method: 'POST', body })
    const text = await response.text()
    if (!response.ok) throw new Error(text)
    return { ids: JSON.parse(text).missing, bytes: 0 }
  })
  return sent
}

test('every format of docker save gives the same tree', async () => {
  const base = 'base'.repeat(200_000)
  const layers = [base, 'top', base]
  const old = await read(layers, { 'a/layer.tar': base, 'a/VERSION': '1.0', 'b/layer.tar': 'top' })
  const blobs = { 'blobs/a': Bun.gzipSync(base), 'blobs/b': Bun.zstdCompressSync('top') }
  expect((await read(layers, blobs, 'blobs/c')).hash).toBe(old.hash)
  expect(old.id).toBe(`sha256:${sha256(configOf(layers))}`)
  await expect(read(layers, { a: base })).rejects.toThrow('lacks its layer')
  await expect(read([base], { a: blobs['blobs/a'].subarray(0, 99) })).rejects.toThrow('end of file')
})

test('an image must hold the layers that it lists', async () => {
  const files = Object.entries({
    'fnd.json': '{"version":1,"kind":"image","architecture":"amd64"}',
    'config.json': configOf(['listed']),
    [`${sha256('listed')}.tar`]: 'other',
  })
  const entries = files.map(([path, text]) => ({ path, id: sha256(text), bytes: text.length }))
  const index = buildIndex(completeEntries(entries))
  const objects = new Map(index.objects)
  for (const [, text] of files) objects.set(sha256(text), Buffer.from(text))
  await expect(upload({ hash: index.hash, objects })).rejects.toThrow('lacks its layer')
  const twoLists = parseImageConfig(configOf(['listed'], { RootFS: {} }))
  expect(configForDaemon(twoLists, {})).not.toContain('RootFS')
})

test('an image belongs to its app and its version', async () => {
  using work = new Workspace(fnd)
  const { token: owner } = await work.json('tokens create owner --role deploy --app owner')
  const { token: other } = await work.json('tokens create other --role deploy --app other')
  const first = await read(['base', 'one'], { a: 'base', b: 'one' })
  const second = await read(['base', 'two'], { a: 'base', b: 'two' })
  await upload(first)
  const settings = { layers: first.hash, digest: first.id }
  const { id } = await fnd.create('f', 'site:1', { app: 'owner', settings })
  expect(await upload(second, owner)).not.toContain(sha256('base'))

  const archive = `/fnd/v1/bundles/${first.hash}/archive`
  const annotations = { 'fnd.io/layers': first.hash }
  const fn = { app_id: await fnd.appId('other'), name: 'f', image: 'site:1', annotations }
  const created = await send(other, '/v2/fns', { method: 'POST', body: JSON.stringify(fn) })
  expect(await created.text()).toContain('was not uploaded for it')
  expect((await send(other, archive)).status).toBe(404)
  expect(await upload(second, other)).toContain(sha256('base'))

  const layersAfter = async (patch: object) =>
    (await fnd.api('PUT', `/v2/fns/${id}`, patch)).annotations?.['fnd.io/layers']
  expect(await layersAfter({ image: 'site:2', annotations })).toBeUndefined()
  expect(await (await send(owner, archive)).text()).toContain('diff_ids')
  await work.ok('rollback owner/f --no-wait')
  expect(await layersAfter({ memory: 200 })).toBe(first.hash)
  // A client of an earlier release deploys a new image of the same name in this way.
  expect(await layersAfter({ annotations: { 'fnd.io/digest': second.id } })).toBeUndefined()
})

test('a version keeps its commands and its port', async () => {
  using work = new Workspace(fnd)
  const image = await read(['listed'], { a: 'listed' })
  await upload(image)
  const settings = { layers: image.hash, digest: image.id, commands: { release: 'one' }, port: 81 }
  const { id } = await fnd.create('f', 'site:1', { app: 'listed', settings })
  const { items } = await fnd.api('GET', `/fnd/v1/fns/${id}/versions`)
  expect(items[0].settings).toEqual({ commands: '{"release":"one"}', port: '81' })
  const annotations = { 'fnd.io/commands': '', 'fnd.io/port': 82 }
  await fnd.api('POST', '/fnd/v1/deploys', { app: 'listed', name: 'f', image: 'b:1', annotations })
  await work.ok('rollback listed/f --no-wait')
  expect((await fnd.api('GET', `/v2/fns/${id}`)).annotations).toMatchObject({
    'fnd.io/commands': { release: 'one' },
    'fnd.io/port': 81,
  })
}, 60_000)

test.each<[Files, DockerfileOptions, string]>([
  [{ 'app.py': '' }, {}, 'Dockerfile'],
  [{ 'app.py': '', 'index.html': '' }, {}, 'Dockerfile'],
  [{ 'app.py': '' }, { mode: 'service' }, 'Dockerfile'],
  [{ 'package.json': '{"dependencies":{"next":"1"}}' }, {}, 'Dockerfile'],
  [{ 'package.json': '{"dependencies":{"next":"1"}}' }, { build: true }, 'mentioned'],
  [{ 'index.js': '' }, {}, 'mentioned'],
  [{ 'index.html': '' }, {}, 'mentioned'],
  [{ Procfile: 'web: ./run' }, {}, 'mentioned'],
  [{ 'index.js': '' }, { dockerfile: true }, 'Dockerfile'],
  [{ 'ci/Image': '' }, { dockerfile: 'ci/Image' }, 'ci/Image'],
])('a Dockerfile beside %j with %j: %s', async (files, options, expected) => {
  using work = new Workspace(fnd, { Dockerfile: '', ...files })
  const notes: string[] = []
  const file = await chooseDockerfile(work.dir, options, {
    findLast: async () => undefined,
    onUnused: () => void notes.push('mentioned'),
  })
  expect(file ?? notes.join()).toBe(expected)
})

test('a built image is replaced with its sources only on request', async () => {
  using work = new Workspace(fnd, {
    'web/Dockerfile': '',
    'web/index.js': "export default () => 'code'",
    'app.yaml': 'name: built\nfunctions: { web: { code: web } }',
  })
  await fnd.create('web', 'fnd.invalid/built/web:latest', { app: 'built' })
  for (const line of ['deploy web --app built', 'deploy .']) {
    expect(await work.fails(line, { env: { PATH: '/none' } })).toContain(
      'requires docker or podman',
    )
  }
  await work.ok('deploy web --app built --mode function')
  await work.ok('deploy web --app built')
}, 60_000)

test('a site publishes no Dockerfile', () => {
  const names = ['Dockerfile', 'a/Dockerfile.prod', 'a.dockerfile']
  const pages = ['dockerfile.html', 'dockerfile.txt', 'languages/dockerfile.js']
  using work = new Workspace(fnd, Object.fromEntries([...names, ...pages].map(name => [name, ''])))
  expect([...listSite(work.dir, []).files.keys()]).toEqual(pages)
})

test('the restore of an app brings its image, also one that was renamed since', async () => {
  using work = new Workspace(fnd)
  const image = await read(['saved'], { a: 'saved' })
  await upload(image)
  const settings = { layers: image.hash, digest: image.id, 'stopped-at': 1 }
  const { id } = await fnd.create('f', 'site:1', { app: 'saved', settings })
  const annotations = { 'fnd.io/layers': image.hash, 'fnd.io/digest': image.id }
  await work.ok('backup fnd.backup')
  await fnd.api('PUT', `/v2/fns/${id}`, { image: 'site:2' })
  await fnd.api('PUT', `/v2/fns/${id}`, { annotations })

  await using other = await Fnd.start()
  for (const server of [fnd, other]) {
    await work.ok('restore fnd.backup --app saved --yes', { server })
    expect(await server.api('GET', `/v2/fns/${id}`)).toMatchObject({ image: 'site:1', annotations })
    expect((await server.request('GET', `/fnd/v1/bundles/${image.hash}/archive`)).status).toBe(200)
  }
}, 180_000)
