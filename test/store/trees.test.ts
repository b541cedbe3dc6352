import { afterAll, describe, expect, test } from 'bun:test'
import { existsSync, readdirSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Bundles, storedTreeLimits } from '../../src/store/bundles/bundles.ts'
import type { TreeEntry } from '../../src/store/bundles/trees/entries.ts'
import { blockBytesMax, frameOf } from '../../src/store/bundles/trees/frames.ts'
import { runTreeTask } from '../../src/store/bundles/trees/tasks.ts'
import { temporaryDir } from './sample.ts'
import {
  framesOf,
  packages,
  readTree,
  type SampleTree,
  sendTree,
  type TreeFiles,
  treeLimits,
  treeOf,
} from './sample-trees.ts'

const scratch = temporaryDir()
afterAll(() => scratch[Symbol.dispose]())
const newPath = () => join(scratch.path, crypto.randomUUID())
const idOf = (text: string) => Bun.SHA256.hash(text, 'hex')
const hourMs = 3_600_000

async function copyOf(bundles: Bundles, hash: string): Promise<TreeFiles> {
  const target = newPath()
  await bundles.copy(hash, target)
  return readTree(target)
}

/** Sends everything but the objects of these texts. */
function sendWithout(bundles: Bundles, tree: SampleTree, ...texts: string[]) {
  const ids = [...tree.objects.keys()].filter(id => !texts.map(idOf).includes(id))
  return bundles.putTree(tree.hash, framesOf(tree, ids), treeLimits)
}

test('a tree keeps modes, links and empty directories; a copy shares nothing', async () => {
  await using bundles = new Bundles(newPath())
  const files = {
    'bin/run': '#!/bin/sh',
    'bin/python': '-> /usr/bin/python3',
    'uploads/': '',
    'a.log': '',
    'b.log': '',
    current: '-> bin',
    large: 'large'.repeat(blockBytesMax / 2),
  }
  const { hash } = treeOf(files)
  const announced: string[] = []
  bundles.onStored(stored => announced.push(stored))
  await sendTree(bundles, treeOf(files))
  const dir = bundles.get(hash)?.dir ?? ''
  expect(readTree(dir)).toEqual(files)
  const modes = ['bin', 'bin/run', 'a.log'].map(path => statSync(join(dir, path)).mode & 0o777)
  expect(modes).toEqual([0o755, 0o755, 0o644])
  expect(await sendTree(bundles, treeOf(files))).toEqual([])
  expect(announced).toEqual([hash])
  expect(await bundles.listStored()).toEqual(new Set([hash]))

  const copy = newPath()
  await bundles.copy(hash, copy)
  writeFileSync(join(copy, 'a.log'), 'written')
  expect(readTree(copy)).toEqual({ ...files, 'a.log': 'written' })
  expect(readTree(dir)).toEqual(files)
})

test('a new version sends and stores what changed, and keeps its base alive', async () => {
  await using bundles = new Bundles(newPath())
  const first = treeOf({ ...packages, 'main.js': 'one', 'old/a': 'a', 'x/y': 'y', z: 'z' })
  const changes = { 'main.js': 'two', x: 'was a directory', 'z/': '' }
  const second = treeOf({ ...packages, ...changes })
  await sendTree(bundles, first)
  const added = [...second.objects.keys()].filter(id => !first.objects.has(id))
  expect((await sendTree(bundles, second)).sort()).toEqual(added.sort())
  const { dir = '', base } = bundles.get(second.hash) ?? {}
  expect(base).toBe(bundles.get(first.hash)?.dir ?? '')
  expect(readTree(dir)).toEqual({ ...changes, old: 'whiteout' })

  expect(await bundles.collect(new Set([second.hash]), 0)).toEqual([])
  expect(await copyOf(bundles, second.hash)).toEqual({ ...packages, ...changes })

  // Most of this one is new, so it has no base, but it still shares files.
  const moved = Object.entries(packages).map(([path, text]) => [`new/${path}`, text])
  const third = treeOf({ ...packages, ...Object.fromEntries(moved), 'new/x': '', 'new/y': '' })
  await sendTree(bundles, third)
  const inodeIn = ({ hash }: SampleTree) => statSync(`${bundles.get(hash)?.dir}/lib/0/0.js`).ino
  expect(bundles.get(third.hash)?.base).toBeUndefined()
  expect(inodeIn(third)).toBe(inodeIn(first))

  expect(await bundles.collect(new Set(), hourMs)).toEqual([])
  const removed = await bundles.collect(new Set([third.hash]), 0)
  expect(removed.sort()).toEqual([first.hash, second.hash].sort())
  expect(bundles.get(second.hash)).toBeUndefined()
  expect(readdirSync(bundles.trees.layout.objects).sort()).toEqual([...third.objects.keys()].sort())
})

test('garbage collection keeps the objects of an upload until it is abandoned', async () => {
  await using bundles = new Bundles(newPath())
  const { layout } = bundles.trees
  const old = treeOf({ shared: 'shared', old: 'old' })
  const next = treeOf({ shared: 'shared', sent: 'sent', late: 'late' })
  await sendTree(bundles, old)
  const missing = await sendWithout(bundles, next, 'shared', 'late')
  expect(missing).toEqual({ ids: [idOf('late')], bytes: 4 })
  utimesSync(layout.tree(old.hash), 0, 0)
  expect(await bundles.collect(new Set(), hourMs)).toEqual([old.hash])
  expect(existsSync(layout.object(idOf('old')))).toBe(false)
  expect(await sendWithout(bundles, next, 'shared', 'sent', 'late')).toEqual(missing)

  await bundles.collect(new Set(), 0)
  expect(readdirSync(layout.objects)).toEqual([])
})

test('after a restart an upload continues, without what the crash damaged', async () => {
  const dir = newPath()
  const tree = treeOf({ a: 'sound', b: 'torn', c: 'late' })
  {
    await using bundles = new Bundles(dir)
    await sendWithout(bundles, tree, 'late')
    writeFileSync(bundles.trees.layout.object(idOf('torn')), '\0\0\0\0')
  }
  await using bundles = new Bundles(dir)
  expect(bundles.touch(tree.hash)).toBe(false)
  expect(await sendTree(bundles, tree)).toEqual([idOf('torn'), idOf('late')])

  writeFileSync(bundles.trees.layout.object(idOf('torn')), 'rust')
  await bundles.verify(tree.hash)
  expect(bundles.touch(tree.hash)).toBe(false)
})

describe('refusals', () => {
  const bundles = new Bundles(newPath())
  afterAll(() => bundles[Symbol.asyncDispose]())
  const adding =
    (...added: TreeEntry[]) =>
    (entries: TreeEntry[]) => [...entries, ...added]
  const program = JSON.stringify({ version: 1, kind: 'program', entry: 'a' })
  const empty = { id: idOf(''), bytes: 0 }
  const many = Array.from({ length: 1000 }, (_, at) => ({ path: `x${1000 + at}`, ...empty }))

  test.each<[string, SampleTree, string]>([
    ['a path above the root', treeOf({ '../a': 'a' }), 'must be relative'],
    ['an absolute path', treeOf({ '/a': 'a' }), 'must be relative'],
    ['a link above the root', treeOf({ 'a/b': '-> ../..' }), 'links to something outside'],
    ['a link that climbs later', treeOf({ a: '-> .', b: '-> a/..' }), 'links to something outside'],
    ['an absolute link', treeOf({ a: '-> /usr/../etc' }), 'links to something outside'],
    [
      'a file below a link',
      treeOf({ x: '-> .' }, adding({ path: 'x/y', ...empty })),
      'is not in a directory',
    ],
    ['a name twice', treeOf({ x: '' }, adding({ path: 'x' })), 'appears twice'],
    ['an id that is a path', treeOf({}, adding({ path: 'x', id: '../a', bytes: 1 })), 'not a list'],
    ['a wrong size', treeOf({ a: '' }, adding({ path: 'x', ...empty, bytes: 1 })), 'has 0 bytes'],
    ['too many bytes', treeOf({}, adding({ path: 'x', ...empty, bytes: 1e9 })), '20000000 bytes'],
    ['too many files', treeOf({}, adding(...many)), 'at most 1000 files'],
    ['no manifest', treeOf({ 'fnd.json': '-> a', a: '' }), 'fnd.json is missing'],
    ['a function', treeOf({ 'fnd.json': program, a: '#!' }), 'only a service'],
  ])('%s', async (_name, tree, message) => {
    await expect(sendWithout(bundles, tree)).rejects.toThrow(message)
    expect(bundles.get(tree.hash)).toBeUndefined()
  })

  test.each([10, 2 * blockBytesMax])('%d bytes that do not match their hash', async bytes => {
    const tree = treeOf({ a: 'a'.repeat(bytes) })
    const id = idOf('a'.repeat(bytes))
    tree.objects.set(id, new Uint8Array(bytes))
    await expect(sendTree(bundles, tree)).rejects.toThrow(`the given hash: object ${id}`)
    expect(readdirSync(bundles.trees.layout.objects).filter(name => name.includes(id))).toEqual([])
  })

  const compressed = (bytes: number) => frameOf(Bun.zstdCompressSync(new Uint8Array(bytes)))
  test.each<[string, Uint8Array]>([
    ['holds more than', compressed(blockBytesMax + 1)],
    ['is not zstd', frameOf(Buffer.from('text'))],
    ['ends inside an object', compressed(10)],
    ['ends inside a frame', compressed(10).subarray(0, 6)],
    ['a frame has 4294967295 bytes', Buffer.alloc(4, 255)],
  ])('a frame: %s', async (message, frame) => {
    await expect(bundles.putTree(treeOf({}).hash, [frame], treeLimits)).rejects.toThrow(message)
  })

  test('a tree that would fill the disk, before its files are sent', async () => {
    const tree = treeOf({ a: 'not sent' })
    await sendWithout(bundles, tree, 'not sent')
    const args = [tree.hash, treeLimits, Number.MAX_SAFE_INTEGER]
    const { dir } = bundles.trees.layout
    expect(runTreeTask({ kind: 'tree', dir, task: 'commit', args }).refusal?.code).toBe('disk-full')
  })
})

const mounted = Object.fromEntries(Object.entries(packages).map(([at, text]) => [`0/${at}`, text]))

test('only mounted files may link out of their tree, also if trees share pages', async () => {
  await using bundles = new Bundles(newPath())
  const mounts = [{ target: '/lib', isReadOnly: true }]
  const manifestOf = (more = {}) => JSON.stringify({ version: 1, kind: 'files', mounts, ...more })
  const outside = newPath()
  const files = { ...mounted, '0/lib/z/link': `-> ${outside}` }
  const linked = treeOf({ ...files, 'fnd.json': manifestOf({ hasOuterLinks: true }) })
  await sendTree(bundles, linked)
  expect(await copyOf(bundles, linked.hash)).toEqual(files)
  for (const tree of [treeOf(files), treeOf({ ...files, 'fnd.json': manifestOf() })])
    await expect(sendTree(bundles, tree)).rejects.toThrow('links to something outside')

  const service = treeOf({ ...mounted, '0/lib/z/link/a': '' })
  await sendTree(bundles, service)
  expect(bundles.trees.layout.baseOf(service.hash)).toBeUndefined()
})

test.each<TreeFiles>([
  { 'claim.json': '{}' },
  { 'claim.json.partial': '-> 0/a' },
  { '0.taken/': '' },
  { '0/ab': '' },
  { '1/a': '' },
])('mounted files with %j are refused, and a stored copy lacks it', async extra => {
  await using bundles = new Bundles(newPath())
  const mounts = [{ target: '/a', isReadOnly: false }]
  const manifest = JSON.stringify({ version: 1, kind: 'files', mounts })
  const tree = treeOf({ '0/a/b': 'b', ...extra, 'fnd.json': manifest })
  await expect(sendTree(bundles, tree)).rejects.toThrow('belongs to none of its mounts')
  await bundles.putTree(tree.hash, framesOf(tree, [...tree.objects.keys()]), storedTreeLimits)
  expect(await copyOf(bundles, tree.hash)).toEqual({ '0/a/b': 'b' })
})

test('a tree is stored whole if a link of its base becomes a directory', async () => {
  await using bundles = new Bundles(newPath())
  // With files behind the link, the check of a layer would find them, and rebuild the tree.
  await sendTree(bundles, treeOf({ ...packages, a: '-> empty', 'empty/': '' }))
  const next = treeOf({ ...packages, 'a/b': '', 'empty/': '' })
  await sendTree(bundles, next)
  expect(bundles.trees.layout.baseOf(next.hash)).toBeUndefined()
})
