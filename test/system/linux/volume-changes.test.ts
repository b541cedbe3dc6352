/** Where the files of a volume can be watched during a snapshot, and where fnd must not try. */
import { expect, test } from 'bun:test'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'

const root = join(import.meta.dir, '../../..')

const onImage = (mkfs: string) =>
  `truncate -s 320M image; ${mkfs} -q image; mount -o loop image disk`
const tmpfs = 'mount -t tmpfs none disk'
const overlay = `mkdir layers; mount -t tmpfs none layers; mkdir layers/a layers/b layers/work
  mount -t overlay -o lowerdir=layers/a,upperdir=layers/b,workdir=layers/work none disk`
const withoutAdmin = 'setpriv --bounding-set -sys_admin'

/** Runs Bun in a mount namespace, with a new file system as its directory for temporary files. */
async function runOn(mount: string, wrapper: string, ...args: string[]): Promise<string> {
  const cwd = mkdtempSync(join(tmpdir(), 'fnd-watch-'))
  using _ = { [Symbol.dispose]: () => rmSync(cwd, { recursive: true }) }
  const script = `mkdir disk; { ${mount}; } >&2
    export TMPDIR=$PWD/disk; cd "$0"; exec ${wrapper} "$@"`
  const command = ['unshare', '--mount', 'sh', '-ec', script, root, process.execPath, ...args]
  const child = Bun.spawn(command, { cwd, stderr: 'pipe' })
  const [out, errors] = await Promise.all([child.stdout.text(), child.stderr.text()])
  expect(await child.exited, errors).toBe(0)
  return out.trim()
}

/** Changes one of 20 files during a snapshot, and prints why the pause checked all of them. */
const oneChange = (prepare = '') => `
  import fs from 'node:fs'
  import { Capture } from './src/volumes/disk/capture.ts'
  const dir = process.env.TMPDIR, data = dir + '/files/data'
  for (const path of [data, dir + '/packs']) fs.mkdirSync(path, { recursive: true })
  for (let name = 0; name < 20; name++) fs.writeFileSync(data + '/' + name, 'old')
  ${prepare}
  await Bun.sleep(150)
  const options = { damaged: [], limitBytes: 0, compacts: true, watchedFilesMin: 1 }
  using capture = new Capture({ dir, packsDir: dir + '/packs', ...options })
  capture.copyAhead()
  fs.writeFileSync(data + '/7', 'the change')
  const reason = capture.copyRest()
  const hashes = Object.keys(capture.finish().packs)
  const packs = hashes.map(hash => fs.readFileSync(dir + '/packs/' + hash))
  console.log(packs.some(pack => pack.includes('the change')) ? (reason ?? 'watched') : 'missed')`

test.each([
  ['ext4', onImage('mkfs.ext4'), ''],
  ['ext4 without CAP_SYS_ADMIN', onImage('mkfs.ext4'), withoutAdmin],
  ['XFS', onImage('mkfs.xfs'), ''],
  ['Btrfs', onImage('mkfs.btrfs'), ''],
  ['tmpfs', tmpfs, ''],
])(
  'files are watched on %s, and no change is missed',
  async (_, mount, wrapper) => {
    expect(await runOn(mount, wrapper, '-e', oneChange())).toBe('watched')
    const files = ['changes', 'open-files'].map(name => `./test/volumes/${name}.test.ts`)
    await runOn(mount, wrapper, 'test', '--timeout=60000', ...files)
  },
  600_000,
)

test.each([
  ['on another file system', overlay, '', '', 'does not report changes reliably'],
  [
    'at the limit of marks',
    tmpfs,
    'unshare --user --map-root-user',
    "fs.writeFileSync('/proc/sys/user/max_fanotify_marks', '10')",
    'fanotify_mark: ENOSPC',
  ],
  [
    'without fanotify',
    tmpfs,
    'unshare --user --map-root-user',
    "fs.writeFileSync('/proc/sys/user/max_fanotify_groups', '0')",
    'fanotify_init: EMFILE',
  ],
  [
    'without CAP_LEASE',
    tmpfs,
    'setpriv --bounding-set -lease',
    "fs.chownSync(data + '/3', 1000, 1000)",
    'cannot tell which of its files are open',
  ],
  [
    'with a mount inside the volume',
    tmpfs,
    '',
    "Bun.spawnSync(['sh', '-c', 'mkdir inner; mount -t tmpfs none inner'], { cwd: data })",
    'spans several file systems',
  ],
])('the pause checks all files %s', async (_, mount, wrapper, prepare, reason) => {
  expect(await runOn(mount, wrapper, '-e', oneChange(prepare))).toContain(reason)
})

/** Writes a counter to 3,000 files in turn, each time through a link that it then removes. */
const server = `
  const fs = require('fs')
  fs.mkdirSync('data/all', { recursive: true })
  for (let name = 0; name < 3000; name++) fs.writeFileSync('data/all/' + name, String(name))
  let count = 3000
  setInterval(() => {
    fs.linkSync('data/all/' + (count % 3000), 'data/link')
    fs.writeFileSync('data/link', String(count++), { flag: 'r+' })
    fs.unlinkSync('data/link')
  }, 1)
  require('http').createServer((_, response) => response.end()).listen(process.env.PORT)`

test('snapshots of an app that writes through its bind mount show one instant', async () => {
  await using fnd = await Fnd.start()
  using user = new Workspace(fnd, {
    'app/server.js': server,
    'app/Procfile': 'web: node server.js',
  })
  await user.ok('deploy app --app shop --name web --volume data')
  await user.get('/t/shop/web')
  let newest = 0
  for (const copy of ['first', 'second', 'third']) {
    await user.ok(`volumes cp shop/web:data/all ${copy}`)
    const read = (name: number) => Number(readFileSync(join(user.dir, copy, `${name}`), 'utf8'))
    const counts = Array.from({ length: 3000 }, (_, name) => read(name))
    expect(Math.max(...counts) - Math.min(...counts)).toBe(2999)
    expect(Math.max(...counts)).toBeGreaterThan(newest)
    newest = Math.max(...counts)
  }
  expect(fnd.logText()).not.toContain('had to check all files')
}, 300_000)
