/** On Btrfs, full snapshots read a Btrfs snapshot, and those with only WAL read in place. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { removeSubvolume, snapshotSubvolume } from '../../../src/volumes/disk/btrfs.ts'
import { LoopDisk } from '../btrfs/loop-disk.ts'
import { SavedVolume } from './saved-volume.ts'
import { asProcess } from './server.ts'

test('the WAL continues a base copy that was read from a Btrfs snapshot', async () => {
  using disk = new LoopDisk('btrfs', 900)
  await using volume = new SavedVolume('15', asProcess, disk.dir)
  const server = await volume.addServer()
  await server.start('fsync=off', 'wal_keep_size=40')
  await server.sql('CREATE TABLE rows AS SELECT 0 AS id')
  for (const id of [1, 2]) {
    {
      using capture = volume.beginCapture()
      const copy = join(volume.dir, 'snapshot')
      capture.expectCopy()
      {
        await using _ = await server.freeze()
        expect(snapshotSubvolume(join(volume.dir, 'home'), copy)).toBeUndefined()
      }
      capture.readCopy(copy)
      capture.finish()
      removeSubvolume(copy)
    }
    await server.sql(`INSERT INTO rows VALUES (${id})`, 'CHECKPOINT')
    expect(await volume.snapshot()).toMatchObject({ isFull: false, doubt: undefined })
    expect(await volume.recover('SELECT max(id) FROM rows')).toBe(String(id))
  }
}, 120_000)
