/** Copies and rescues never mix two databases. test/system/manual/rescue.test.ts has a real one. */
import { expect, test } from 'bun:test'
import {
  chmodSync,
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  symlinkSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { pino } from 'pino'
import type { Packs } from '../../src/cluster/files/packs.ts'
import { Directories } from '../../src/volumes/directories.ts'
import { mergeInto } from '../../src/volumes/disk/merge.ts'
import { replaceDirectory } from '../../src/volumes/disk/system.ts'
import type { WireVolume } from '../../src/wire/volumes.ts'
import { serverOfFile } from '../api/access/server.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'

const postgres = 'PG_VERSION global/pg_control base/5/PG_VERSION base/5/1 pg_wal/01'
const server = await serverOfFile()

function filesOf(dir: string, names: string, content: string): Record<string, string> {
  return Object.fromEntries(names.split(' ').map(name => [join(dir, name), content]))
}

function readTree(...parts: string[]): Record<string, string> {
  const dir = join(...parts)
  const names = readdirSync(dir, { recursive: true, encoding: 'utf8' })
  const files = names.filter(name => lstatSync(join(dir, name)).isFile())
  return Object.fromEntries(files.map(name => [name, readFileSync(join(dir, name), 'utf8')]))
}

/** Prepares a copy of `draft/<name>` onto `target`. */
function prepare(copied: Record<string, string>, present: string) {
  const work = new InProcessWorkspace(server, { ...copied, ...filesOf('target', present, 'old') })
  const [draft, target] = [join(work.dir, 'draft'), join(work.dir, 'target')]
  return Object.assign(work, {
    target,
    copyIn: (...names: string[]) => mergeInto(draft, target, names, { replaceDirectory }).databases,
    copyOut: (...names: string[]) => mergeInto(draft, join(target, ...names), []).databases,
  })
}

test.each([
  [postgres, 'base/5/1_vm'],
  ['ibdata1 mysql.ibd shop/a.ibd', 'shop/b.ibd'],
  ['WiredTiger collection-1.wt', 'journal/WiredTigerLog.2'],
  ['a.aof.manifest a.aof.1.base.rdb', 'a.aof.2.incr.aof'],
  ['CURRENT MANIFEST-000002', '000009.log'],
  ['snap/db wal/0.wal', 'wal/1.wal'],
])('%s replaces a directory in a volume, but not a local one', (names, stale) => {
  using work = prepare(filesOf('draft/x/ä/db', names, 'new'), 'ä/upload')
  work.write(filesOf('target/ä/db', `${names} ${stale}`, 'old'))
  chmodSync(join(work.target, 'ä/db'), 0o750)
  const before = readTree(work.target)
  expect(() => work.copyOut()).toThrow(stale)
  expect(readTree(work.target)).toEqual(before)
  expect(work.copyIn()).toMatchObject([{ path: 'ä/db', isReplaced: true }])
  expect(readTree(work.target)).toEqual({ ...filesOf('ä/db', names, 'new'), 'ä/upload': 'old' })
  expect(lstatSync(join(work.target, 'ä/db')).mode & 0o777).toBe(0o750)
})

test.each(['before', 'after'])(
  'a copy that crashes %s a database is replaced is completed',
  when => {
    const copied = `a.txt ${postgres.replaceAll(/\S+/g, 'db/$&')} z.txt`
    using work = prepare(filesOf('draft/x', copied, 'new'), `${copied} db/base/5/2 kept`)
    const [journal, left] = [join(work.dir, 'journal'), join(work.dir, 'volumes/scratch/a.moves')]
    mkdirSync(dirname(left), { recursive: true })
    const crash = (from: Buffer, to: Buffer) => {
      if (when === 'after') replaceDirectory(from, to)
      copyFileSync(journal, left)
      throw new Error('crashed')
    }
    const options = { replaceDirectory: crash, journal }
    expect(() => mergeInto(join(work.dir, 'draft'), work.target, [], options)).toThrow('crashed')
    expect(readTree(work.target)).toMatchObject({ 'a.txt': 'new', 'z.txt': 'old' })
    using _started = new Directories(work.dir, {} as Packs, pino({ enabled: false }))
    expect(readTree(work.target)).toEqual({ ...filesOf('', copied, 'new'), kept: 'old' })
    expect([journal, left].filter(existsSync)).toEqual([])
  },
)

test.each([
  ['x/a.conf x/base/5/2', []],
  ['x/PG_VERSION', []],
  ['pg_wal/02', ['pg_wal']],
  ['5/PG_VERSION 5/1', ['base', '6']],
  ['pg_control', ['global']],
])('the part %s is refused in both directions', (names, below) => {
  using work = prepare(filesOf('draft', names, 'new'), postgres)
  expect(() => work.copyIn(...below)).toThrow('is a part of the PostgreSQL data')
  expect(() => work.copyOut(...below)).toThrow('is a part of the PostgreSQL data')
  expect(readTree(work.target)).toEqual(filesOf('', postgres, 'old'))
})

test('configuration is added silently, and a part that fills a gap is reported', () => {
  using work = prepare({ 'draft/pg_hba.conf': 'new' }, 'PG_VERSION base/1 pg_hba.conf')
  expect(work.copyIn()).toEqual([])
  work.write({ 'draft/log/01': 'new' })
  expect(work.copyIn('pg_wal')).toEqual([{ path: '..', server: 'PostgreSQL', isReplaced: false }])
  expect(readTree(work.target)).toMatchObject({
    'base/1': 'old',
    'pg_hba.conf': 'new',
    'pg_wal/01': 'new',
  })
})

test('the remains of a database are not mixed in', () => {
  using work = prepare(filesOf('draft/x', postgres, 'new'), 'base/5/1_vm')
  expect(() => work.copyIn()).toThrow('other PostgreSQL data')
})

test('a local copy is renewed if none of its data would remain', () => {
  using work = prepare(filesOf('draft/x', postgres, 'new'), `${postgres} notes`)
  work.copyOut()
  expect(readTree(work.target)).toEqual({ ...filesOf('', postgres, 'new'), notes: 'old' })
})

test('a link to a data directory is not followed', () => {
  using work = prepare(filesOf('draft/x/db', postgres, 'new'), 'upload')
  work.write(filesOf('outside', postgres, 'old'))
  symlinkSync('../outside', join(work.target, 'db'))
  expect(work.copyIn()).toEqual([])
  expect(readTree(work.dir, 'outside')).toEqual(filesOf('', postgres, 'old'))
})

/** Returns the id of the volume, and its present directory. */
async function createVolume(user: InProcessWorkspace, app: string, name: string) {
  user.write({ 'f.js': 'export default () => 1', ...filesOf('first', `${postgres} stale`, 'old') })
  await user.ok(`deploy f.js --app ${app} --name ${name} --volume data --volume more --no-check`)
  await server.ok(`POST /fnd/v1/volumes/${app}/${name}/snapshots`)
  await user.ok(`volumes cp first ${app}/${name}:data`)
  const all: WireVolume[] = await user.json('volumes')
  const { id = '', epoch } = all.find(one => one.function === `${app}/${name}`)?.storage ?? {}
  return { id, live: join(server.dataDir, 'volumes', id, String(epoch)) }
}

async function expectUndo(user: InProcessWorkspace, name: string, output: string): Promise<void> {
  await user.ok(`${/volumes restore \S+ \d+/.exec(output)?.[0]} --yes`)
  await user.ok(`volumes cp ${name}:data undone`)
  expect(readTree(user.dir, 'undone')).toEqual(readTree(user.dir, 'first'))
}

test('a copy says what it has replaced, and how to undo that', async () => {
  using user = new InProcessWorkspace(server, filesOf('second', postgres, 'new'))
  await createVolume(user, 'blog', 'db')
  const { stderr } = await user.run('volumes cp second blog/db:data')
  expect(stderr).toContain('replaced the PostgreSQL data directory data as a whole')
  await user.ok('volumes cp blog/db:data result')
  expect(readTree(user.dir, 'result')).toEqual(readTree(user.dir, 'second'))
  await expectUndo(user, 'blog/db', stderr)
  expect(await user.fails('volumes rm blog')).toMatch(/blog is an app.*name blog\/db/s)
}, 120_000)

test('a rescue replaces everything, and takes only a former directory of its volume', async () => {
  using user = new InProcessWorkspace(server)
  const { id, live } = await createVolume(user, 'shop', 'db')
  await createVolume(user, 'shop', 'web')
  const former = `old/volumes/${id}/10`
  user.write(filesOf(`${former}/files`, 'data/a %3Arows/b #ids-70000-70000 #sync-%3Arows', 'new'))
  user.write({ [`old/volumes/${id}/9/files/data/a`]: 'older', 'foreign/files/other/a': '' })
  for (const [words, message] of [
    [`shop/web ${former} --force`, 'belongs to the volume shop/db'],
    ['shop/web old', 'has no copy'],
    [`shop/db ${live}`, 'nothing to rescue'],
    ['shop/db foreign --force', 'none of the paths'],
    ['shop/db absent', 'cannot read'],
  ] as const)
    expect(await user.fails(`volumes rescue ${words}`)).toContain(message)

  const { stdout, stderr } = await user.run('volumes rescue shop/db old --yes')
  expect(stderr).toContain('has no more')
  expect(readTree(live, 'files')).toEqual(readTree(user.dir, former, 'files'))
  await expectUndo(user, 'shop/db', stdout)

  renameSync(join(user.dir, former), join(user.dir, 'renamed'))
  expect(await user.fails('volumes rescue shop/db renamed')).toContain('--force')
  await user.ok('volumes rescue shop/db renamed/files --force --yes')
  await user.ok('volumes cp shop/db:data result')
  expect(readTree(user.dir, 'result')).toEqual({ a: 'new' })
}, 120_000)
