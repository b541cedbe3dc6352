/** A backup holds a volume as it was, or says that it does not. */
import { beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { chmodSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildBundleContent } from '../../src/bundler/content.ts'
import { buildInputsOf, buildWarnings } from '../../src/cli/deploy/build/inputs.ts'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Ledger, ledgerFiles } from '../volumes/ledger.ts'
import { sharedWorkspace, Workspace } from './workspace.ts'

setDefaultTimeout(180_000)

const ledger = new Ledger()
const fnd = sharedFnd()
const user = sharedWorkspace(fnd, ledgerFiles)
beforeAll(async () => {
  await user.ok('deploy . --app shop --name web --volume data')
  await ledger.write(fnd)
})

const read = (name: string) => readFileSync(join(user.dir, name))

function withFlippedBit(bytes: Buffer, at = bytes.length >> 1): Buffer {
  const copy = Buffer.from(bytes)
  copy.writeUInt8(copy.readUInt8(at) ^ 1, at)
  return copy
}

test('damaged packs are made again from the live files', async () => {
  await user.ok('volumes snapshot shop/web')
  for (const path of new Bun.Glob('packs/*').scanSync({ cwd: fnd.dataDir, absolute: true })) {
    writeFileSync(path, withFlippedBit(readFileSync(path)))
  }
  expect(await user.json('backup repaired')).toMatchObject({ file: 'repaired', complete: true })
  await using restored = new Fnd()
  await user.ok(`restore repaired --data ${restored.dataDir}`)
  await restored.start()
  await ledger.check(restored)
})

test('no kind of deploy takes a backup or an off-site key from its directory', async () => {
  using project = new Workspace(fnd, {
    'index.html': 'page',
    'run.sh': '#!/bin/sh\n',
    Dockerfile: 'FROM scratch\nCOPY . .\n',
    'bucket.txt': `fnd-offsite-key-${'0a'.repeat(32)}\r\n`,
    'unrelated.backup': 'x'.repeat(1024),
  })
  await project.ok('backup monday')
  chmodSync(join(project.dir, 'run.sh'), 0o755)
  const kinds = [
    { mode: 'static' },
    { start: './run.sh' },
    { exec: true, entry: 'run.sh' },
  ] as const
  for (const options of kinds) {
    const { files, notes } = await buildBundleContent(project.dir, options)
    const paths = files.map(({ path }) => path).join()
    expect(paths).toContain('unrelated.backup')
    expect(paths).not.toMatch(/monday|bucket/)
    expect(notes).toContain('left out (backup of fnd, or its key): bucket.txt, monday')
  }

  project.write({ '.dockerignore': 'bucket.txt' })
  const build = {
    ...buildInputsOf({}, {}),
    image: '',
    owner: '',
    dir: project.dir,
    file: 'Dockerfile',
  }
  expect(buildWarnings(build, { config: {}, last: undefined })).toEqual([
    expect.stringContaining('can copy the secret monday'),
  ])
})

test('a check accepts only an intact file', async () => {
  await user.ok('backup checked')
  expect(await user.ok('restore checked --check')).toContain('is intact and complete')
  const bytes = read('checked')
  const flipped = withFlippedBit(bytes, bytes.indexOf('SQLite format'))
  for (const bad of [flipped, bytes.subarray(0, bytes.length >> 1), '', 'text'.repeat(500)]) {
    user.write({ bad })
    expect(await user.fails('restore bad --check')).toMatch(/^1 error: Invalid backup/)
  }
})

test('an incomplete backup says so everywhere, and leaves the complete one', async () => {
  await user.ok('backup night')
  const complete = read('night')
  const lastBackup = async () => (await fnd.api('GET', '/fnd/v1/status')).last_backup_at
  const savedAt = await lastBackup()
  expect((await user.run('status')).stdout).toMatch(/backup +the last complete one is \d+ s old/)
  expect(await fnd.currentMetric('fnd_backup_timestamp_seconds')).toBe(Date.parse(savedAt) / 1000)
  expect(await user.fails('backup night')).toContain('exists')
  // No snapshot can hold such a path.
  const { items } = await fnd.api('GET', '/fnd/v1/volumes')
  const { id } = items.find((one: { function: string }) => one.function === 'shop/web').storage
  const database = join(fnd.dataDir, 'volumes', id, '1/files/data/app.db')
  expect(existsSync(database)).toBe(true)
  mkdirSync(`${database}.d${'/d'.repeat(210)}`, { recursive: true })
  using _ = { [Symbol.dispose]: () => rmSync(`${database}.d`, { recursive: true }) }
  const stderr = expect.stringMatching(/lacks the writes to the volume shop\/web since.*200 levels/)
  for (const line of ['backup night --force', 'backup -', 'restore night.incomplete --check']) {
    expect(await user.run(line)).toMatchObject({ code: 8, stderr })
  }
  expect(await lastBackup()).toBe(savedAt)
  expect(read('night').equals(complete)).toBe(true)
  await using restored = new Fnd()
  const restore = `restore night.incomplete --data ${restored.dataDir}`
  expect(await user.run(restore)).toMatchObject({ code: 0, stderr })
  await restored.start()
  await ledger.check(restored)
})

test('each call that was queued before a backup has its effect after the restore', async () => {
  await user.ok('deploy . --app shop --name jobs --volume data --max-rate 50/s')
  await user.ok('calls pause shop/jobs')
  const count = 100
  const queued = { method: 'POST', headers: { 'fn-invoke-type': 'detached' } }
  for (let id = 1; id <= count; id++) await user.get(`/t/shop/jobs/${id}`, queued)
  await user.ok('calls resume shop/jobs')
  await user.ok('backup busy')
  await using restored = new Fnd()
  await user.ok(`restore busy --data ${restored.dataDir}`)
  await restored.start()
  const done = async () => (await user.get(`${restored.url}/t/shop/jobs/`)).match(/\d+/g)
  await until(async () => new Set(await done()).size === count, 'all calls have had their effect')
})

test('a backup into a missing folder says how to create it', async () => {
  expect(await user.run('backup old/copies/daily')).toMatchObject({
    code: 1,
    stderr: 'error: there is no folder old/copies\nhint: create it with: mkdir -p old/copies\n',
  })
  expect(await user.fails('backup Procfile/daily')).toContain('Procfile is not a folder')
})
