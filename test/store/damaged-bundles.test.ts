/** Damage to stored code: each kind is found, and repaired from local files or by an upload. */
import { afterEach, beforeEach, describe, expect, test } from 'bun:test'
import { chmodSync, readFileSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { makeDir } from '../../src/base/files/fsync.ts'
import { TranspilerCaches } from '../../src/exec/service/transpiler-caches.ts'
import { Bundles } from '../../src/store/bundles/bundles.ts'
import { rootIdOf } from '../../src/store/bundles/trees/entries.ts'
import { copyTree } from '../../src/store/bundles/trees/frames.ts'
import { until } from '../until.ts'
import { inPieces, nameOf, tarOf } from './bundle-tars.ts'
import { temporaryDir } from './sample.ts'
import { framesOf, packages, readTree, sendTree, treeOf } from './sample-trees.ts'

let dir: ReturnType<typeof temporaryDir>
let bundles: Bundles
let events: string[]

function open(): void {
  bundles = new Bundles(dir.path)
  events = []
  bundles.damaged.onChange((_, { reason }, isRepaired) =>
    events.push(isRepaired ? 'repaired' : reason),
  )
}

async function restart(): Promise<void> {
  await bundles[Symbol.asyncDispose]()
  open()
}

beforeEach(() => {
  dir = temporaryDir()
  open()
})
afterEach(async () => {
  await bundles[Symbol.asyncDispose]()
  dir[Symbol.dispose]()
})

function overwrite(path: string, text: string | Uint8Array): void {
  chmodSync(path, 0o644)
  writeFileSync(path, text)
}

/** Makes earlier changes invisible in the times of files, as damage by a disk is. */
async function hideChanges(stamp: string): Promise<void> {
  const changedMs = Date.now()
  await until(() => Date.now() > changedMs + 30)
  utimesSync(stamp, new Date(), new Date())
}

const dirOf = (hash: string) => bundles.get(hash)?.dir ?? ''
const idOf = (text: string) => Bun.SHA256.hash(text, 'hex')

describe('a function', () => {
  async function store(text = 'good') {
    const tar = await tarOf([['text', text]])
    const hash = nameOf(tar)
    const put = () => bundles.put(hash, inPieces(tar, 100_000), { bytesMax: 1e7, filesMax: 10 })
    return { hash, put, files: (await put()).dir, tar: join(dir.path, `${hash}.tar`) }
  }

  test('is unpacked again after any change to its files', async () => {
    const { hash, files } = await store()
    const good = readTree(files)
    const damages: [string, () => void][] = [
      ['"text" has changed', () => overwrite(`${files}/text`, 'gold')],
      ['"text" has changed', () => overwrite(`${files}/text`, 'go')],
      ['"text" is missing', () => rmSync(`${files}/text`)],
      ['"bunfig.toml" was added', () => writeFileSync(`${files}/bunfig.toml`, '')],
      ['"link" was added', () => symlinkSync('text', `${files}/link`)],
      ['"fnd.json" has changed', () => overwrite(`${files}/fnd.json`, '{')],
      ['is missing, and', () => rmSync(files, { recursive: true })],
    ]
    for (const [reason, damage] of damages) {
      damage()
      await bundles.verify(hash)
      expect(events.splice(0)).toEqual([expect.stringContaining(reason), 'repaired'])
      expect(readTree(dirOf(hash))).toEqual(good)
    }
  })

  test('with a damaged tar still runs, but is no copy for others', async () => {
    const { hash, put, tar } = await store()
    overwrite(tar, readFileSync(tar).subarray(0, 700))
    await bundles.verify(hash)
    expect(bundles.get(hash)).toBeDefined()
    expect([bundles.touch(hash), bundles.tar(hash)]).toEqual([false, undefined])
    expect(await bundles.listStored()).toEqual(new Set())
    await put()
    expect(events).toEqual(['its archive has changed', 'repaired'])
    expect(bundles.touch(hash)).toBe(true)
  })

  test('without a good file is refused, also after a restart, until it is uploaded', async () => {
    const text = 'a'.repeat(300_000)
    const { hash, put, files, tar } = await store(text)
    overwrite(`${files}/text`, text.toUpperCase())
    overwrite(tar, readFileSync(tar).fill(0, 9000, 9001))
    await hideChanges(join(dir.path, `${hash}.json`))
    await bundles.verify(hash, { isFull: true })
    expect(bundles.get(hash)).toBeUndefined()
    await restart()
    await bundles.verify(hash)
    expect(bundles.get(hash)).toBeUndefined()
    await put()
    expect(readFileSync(`${dirOf(hash)}/text`, 'utf8')).toBe(text)
  })

  test('of an earlier release, which has no list of files, is compared with its tar', async () => {
    const { hash, files } = await store()
    rmSync(join(dir.path, `${hash}.json`))
    await bundles.verify(hash)
    expect(events).toEqual([])
    rmSync(join(dir.path, `${hash}.json`))
    overwrite(`${files}/text`, 'gold')
    await bundles.verify(hash)
    expect(events).toEqual(['"text" has changed', 'repaired'])
    expect(readFileSync(`${files}/text`, 'utf8')).toBe('good')
  })
})

describe('a service', () => {
  const files = { 'server.js': 'good', 'bin/run': '#!/bin/sh', link: '-> server.js' }
  const tree = treeOf(files)

  test('is linked again if its objects are intact', async () => {
    await sendTree(bundles, tree)
    const root = dirOf(tree.hash)
    for (const damage of [
      () => rmSync(`${root}/server.js`),
      () => writeFileSync(`${root}/bin/extra`, ''),
      () => rmSync(`${root}/link`),
      () => rmSync(root, { recursive: true }),
      () => rmSync(bundles.trees.layout.object(idOf('good'))),
    ]) {
      damage()
      await bundles.verify(tree.hash)
      expect(events.splice(0)).toEqual([expect.any(String), 'repaired'])
      expect(readTree(dirOf(tree.hash))).toEqual(files)
    }
  })

  test.each([
    ['a file', idOf('good')],
    ['its index', rootIdOf(tree.hash)],
  ])('asks an upload only for %s that is damaged', async (_, id) => {
    await sendTree(bundles, tree)
    overwrite(bundles.trees.layout.object(id), 'gold')
    await bundles.verify(tree.hash)
    expect([bundles.get(tree.hash), bundles.touch(tree.hash)]).toEqual([undefined, false])
    expect(await sendTree(bundles, tree)).toEqual([id])
    expect(readTree(dirOf(tree.hash))).toEqual(files)
  })

  test('does not inherit damage from the version below it', async () => {
    const first = treeOf({ ...packages, ...files })
    const changed = { ...packages, ...files, 'server.js': 'next' }
    const second = treeOf(changed)
    await sendTree(bundles, first)
    overwrite(`${dirOf(first.hash)}/bin/run`, '#!/bin/xx')
    expect(await sendTree(bundles, second)).toContain(`${idOf('#!/bin/sh')}x`)
    expect(readTree(dirOf(second.hash))).toEqual(changed)
    await bundles.verify(first.hash)
    expect(readFileSync(`${dirOf(first.hash)}/bin/run`, 'utf8')).toBe('#!/bin/sh')
  })

  test('that is large is hashed whole only by a full check', async () => {
    const large = treeOf({ ...files, data: 'a'.repeat(300_000) })
    await sendTree(bundles, large)
    overwrite(`${dirOf(large.hash)}/server.js`, 'gold')
    await hideChanges(bundles.trees.layout.stamp(large.hash))
    await bundles.verify(large.hash)
    expect(events).toEqual([])
    await bundles.verify(large.hash, { isFull: true })
    expect(events).toEqual(['"server.js" has changed'])
  })

  test('with many files is checked before its first start after a restart', async () => {
    const links = Object.fromEntries(Array.from({ length: 2000 }, (_, at) => [`l${at}`, '-> link']))
    const large = treeOf({ ...files, ...links })
    await copyTree(({ ids }) =>
      bundles.putTree(large.hash, framesOf(large, ids), { bytesMax: 1e6, filesMax: 3000 }),
    )
    overwrite(`${dirOf(large.hash)}/server.js`, 'gold')
    await restart()
    await bundles.verify(large.hash)
    expect(events).toEqual(['"server.js" has changed'])
  })

  test('has its spare copy checked', async () => {
    await sendTree(bundles, tree)
    const copy = join(dir.path, 'copy')
    await bundles.copy(tree.hash, copy)
    expect(bundles.isCopyIntact(tree.hash, copy, Date.now())).toBe(true)
    overwrite(`${copy}/server.js`, 'gold')
    expect(bundles.isCopyIntact(tree.hash, copy, Date.now())).toBe(false)
  })

  test('does not get a damaged transpiler cache', async () => {
    const caches = new TranspilerCaches(join(dir.path, 'caches'))
    await makeDir(join(dir.path, 'tmp/.fnd-transpiled'), 0o700)
    writeFileSync(join(dir.path, 'tmp/.fnd-transpiled/a.pile'), 'good')
    await caches.collect('key', join(dir.path, 'tmp'))
    overwrite(`${caches.find('key')}/a.pile`, 'gold')
    expect(caches.find('key')).toBeUndefined()
  })
})
