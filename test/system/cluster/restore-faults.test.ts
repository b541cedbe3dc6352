/** Backup and restore on a full disk, and a restore that is killed. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  rmSync,
  statfsSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { spawnCli } from '../../cli/run-cli.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import {
  callOf,
  expectSuccess,
  fnd,
  mib,
  runAgainst,
  source,
  untilLeads,
  wipe,
} from './recover-setup.ts'

setDefaultTimeout(240_000)

test('a killed restore prevents a start, and the next restore completes it', async () => {
  await using node = await Fnd.start()
  const deployed = await node.deploy('kept', source('kept'))
  const file = join(node.dir, 'saved.backup')
  await expectSuccess(runAgainst(node, 'backup', file))
  await node.stop()
  const mine = join(node.dir, 'original')
  cpSync(node.dataDir, mine, { recursive: true })
  let broken = 0
  const mark = join(node.dataDir, '.restoring')
  for (const afterMs of [0, 0, 4, 16, 64]) {
    wipe(node)
    const child = spawnCli(['restore', file, '--data', node.dataDir])
    // Time the kill from the moment at which the restore starts to write.
    while (!existsSync(mark) && child.exitCode === null) await Bun.sleep(1)
    await Bun.sleep(afterMs)
    child.kill('SIGKILL')
    await child.exited
    if (!existsSync(mark)) continue
    broken += 1
    await expect(node.start()).rejects.toThrow(/run fnd restore again/)
    await expectSuccess(fnd(node, 'restore', file, '--data', node.dataDir))
    await node.start()
    await untilLeads(node)
    expect(await callOf(node, deployed.id)).toBe('200 kept')
    await node.stop()
  }
  expect(broken).toBeGreaterThan(0)
})

/** Mounts a separate file system, as data directories often have. */
function mountTmpfs(dir: string, bytes: number): Disposable {
  mkdirSync(dir, { recursive: true })
  const mount = Bun.spawnSync(['mount', '-t', 'tmpfs', '-o', `size=${bytes}`, 'tmpfs', dir])
  if (mount.exitCode !== 0) throw new Error(`mount: ${mount.stderr}`)
  return { [Symbol.dispose]: () => void Bun.spawnSync(['umount', '-l', dir]) }
}

test('a full disk is reported, and no partial files are left on it', async () => {
  await using node = new Fnd()
  using _disk = mountTmpfs(node.dataDir, 256 * mib)
  await node.start()
  const deployed = await node.deploy('kept', source('kept'))
  const config = { text: 'x'.repeat(mib / 2) }
  for (let at = 0; at < 16; at += 1) {
    await node.api('POST', '/v2/apps', { name: `large-${at}`, config })
  }
  const file = join(node.dir, 'saved.backup')
  const snapshots = () => readdirSync(join(node.dataDir, 'store', 'snapshots'))

  // The disk that would hold the copy of the state is full.
  const { bavail, bsize } = statfsSync(node.dataDir)
  const filler = join(node.dataDir, 'filler')
  writeFileSync(filler, Buffer.alloc(bavail * bsize - 4 * mib))
  const full = await runAgainst(node, 'backup', file)
  expect(full.code).toBe(1)
  expect(full.text).toContain('The data directory is out of space: a copy of the state needs')
  expect([existsSync(file), existsSync(`${file}.part`), snapshots()]).toEqual([false, false, []])
  rmSync(filler)
  await expectSuccess(runAgainst(node, 'backup', file))
  expect(await callOf(node, deployed.id)).toBe('200 kept')

  // Now the disk to which the backup is saved, and restored, is full.
  const small = join(node.dir, 'small')
  {
    using _small = mountTmpfs(small, 4 * mib)
    const cut = await runAgainst(node, 'backup', join(small, 'cut.backup'))
    expect(cut.code).toBe(1)
    expect(cut.text).toContain('no space is left for')
    expect(readdirSync(small)).toEqual([])
    // The broken connection signals the node to discard the rest.
    await until(() => snapshots().length === 0)
    for (const bytes of [4 * mib, statSync(file).size - mib]) {
      Bun.spawnSync(['mount', '-o', `remount,size=${bytes}`, small])
      const refused = await fnd(node, 'restore', file, '--data', small)
      expect(refused.code).toBe(1)
      expect(refused.text).toContain('out of space')
      expect(readdirSync(small)).toEqual([])
    }
    Bun.spawnSync(['mount', '-o', `remount,size=${64 * mib}`, small])
    await expectSuccess(fnd(node, 'restore', file, '--data', small))
  }
})
