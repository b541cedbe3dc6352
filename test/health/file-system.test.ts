import { expect, test } from 'bun:test'
import { fileSystemCheck } from '../../src/health/file-system.ts'

const mounts = `21 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw
40 21 0:41 / /tmp rw - nfs4 files.example.com:/export rw,vers=4.1
41 21 0:42 / /us rw - cifs //files/share rw
42 21 0:43 / /var rw - nfs files.example.com:/old rw
43 42 0:44 / /var rw shared:9 - xfs /dev/vdb rw
44 21 0:45 / /etc rw - fuse.sshfs host:/ rw
`

test.each([
  ['/tmp', 'warn', 'network file system (nfs4)'],
  ['/etc', 'warn', 'network file system (fuse.sshfs)'],
  ['/usr', 'ok', 'ext4'],
  ['/var/lib', 'ok', 'xfs'],
] as const)('a data directory in %s is %s', (dir, status, note) => {
  expect(fileSystemCheck(dir, mounts)).toMatchObject({
    status,
    note: expect.stringContaining(note),
  })
})
