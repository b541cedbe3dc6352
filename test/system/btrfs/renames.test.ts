/** No file can be renamed into a subvolume, so tests that bring files into volumes run on one. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { LoopDisk } from './loop-disk.ts'

const root = join(import.meta.dir, '../../..')

test.each(['deploy/volume-paths', 'backup/one-app', 'system/docker/named-volumes'])(
  'test/%s passes on Btrfs',
  async name => {
    using disk = new LoopDisk('btrfs', 4096)
    const command = [process.execPath, 'test', '--timeout=120000', `./test/${name}.test.ts`]
    const env = { ...process.env, TMPDIR: disk.dir }
    const child = Bun.spawn(command, { cwd: root, env, stdout: 'ignore', stderr: 'pipe' })
    const errors = await child.stderr.text()
    expect(await child.exited, errors).toBe(0)
  },
  900_000,
)
