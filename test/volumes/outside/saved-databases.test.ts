import { expect, test } from 'bun:test'
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { makeLogger } from '../../../src/base/log.ts'
import { systemClock } from '../../../src/base/time/clock.ts'
import { SavedDatabases } from '../../../src/volumes/outside/saved-databases.ts'
import { treeMaker } from '../../files.ts'
import { until } from '../../until.ts'

const makeTree = treeMaker()
const dayMs = 24 * 3_600_000
const log = await makeLogger({ level: 'silent', format: 'json' })

function setUp(volumePaths: string[] = []) {
  const dataDir = makeTree()
  const time = { nowMs: Date.parse('2030-01-01') }
  const clock = { ...systemClock, nowMs: () => time.nowMs }
  const open = () => new SavedDatabases({ dataDir, clock, log, volumePathsOf: () => volumePaths })
  const filesOf = (files: Record<string, string>) => {
    const path = makeTree(files)
    time.nowMs += 1
    return { fnId: 'f', appName: 'shop', fnName: 'web', dirs: [{ path, label: '' }], path }
  }
  const root = join(dataDir, 'discarded/shop/web')
  return {
    open,
    filesOf,
    time,
    root,
    copies: () =>
      readdirSync(root)
        .sort()
        .map(one => join(root, one)),
  }
}

test('a database is saved with the files around it, for seven days', async () => {
  const { open, filesOf, time, root, copies } = setUp()
  using saved = open()
  expect(await saved.save(filesOf({ 'uploads/a.png': 'a' }))).toBeUndefined()
  const files = filesOf({
    'db/MANIFEST-000002': 'm',
    'db/3.log': 'rows',
    'up/a': '',
    '.cache/b': 'b',
  })
  mkdirSync(join(files.path, 'db/empty'))
  symlinkSync(import.meta.path, join(files.path, 'link'))
  const line = await saved.save(files)
  const [dir = ''] = copies()
  expect(line).toEndWith(dir)
  const names = ['db', 'db/3.log', 'db/MANIFEST-000002', 'db/empty', 'up', 'up/a']
  expect(readdirSync(dir, { recursive: true }).sort()).toEqual(names)
  expect(readFileSync(join(dir, 'db/3.log'), 'utf8')).toBe('rows')

  time.nowMs += 7 * dayMs - 1
  using restarted = open()
  await until(() => restarted.warnings().length === 1)
  expect(restarted.warnings()[0]?.message).toEndWith(dir)
  time.nowMs += 1
  await until(() => !existsSync(root))
  expect(restarted.warnings()).toEqual([])
})

test('the copies of a crash loop do not displace the first one', async () => {
  const { open, filesOf, copies } = setUp()
  using saved = open()
  for (let run = 0; run < 12; run++) await saved.save(filesOf({ 'a.db': `run ${run}` }))
  const contents = copies().map(dir => readFileSync(join(dir, 'a.db'), 'utf8'))
  expect([contents.length, contents[0], contents.at(-1)]).toEqual([10, 'run 0', 'run 11'])
})

test('a database that a new volume adopts is not saved as well', async () => {
  const { open, filesOf } = setUp(['data'])
  using saved = open()
  expect(await saved.save(filesOf({ 'data/a.db': 'rows' }))).toBeUndefined()
})
