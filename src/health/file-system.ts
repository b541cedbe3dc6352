/** Checks the mount that holds the data directory. */

import { readFileSync, realpathSync } from 'node:fs'
import { type Mount, mountHolding, parseMountInfo } from '../base/parse/mount-info.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { Check } from './checks.ts'

const networkTypes = [
  /^(nfs4?|cifs|smb3|smbfs|9p|afs|ceph|coda|lustre|gpfs|beegfs|gfs2|ocfs2|vboxsf|virtiofs)$/,
  /^fuse\.(sshfs|glusterfs|ceph(-fuse)?|s3fs|gcsfuse|rclone|juicefs|blobfuse2?|mfs|davfs)$/,
]

const readMountInfo = (): string => readFileSync('/proc/self/mountinfo', 'utf8')

function mountOf(dir: string, mountInfo: string): Pick<Mount, 'point' | 'type' | 'options'> {
  const found = mountHolding(realpathSync(dir), parseMountInfo(mountInfo))
  return found ?? { point: '', type: 'unknown', options: [] }
}

/** The test function is a module, so it does not notice that programs cannot run. */
export function mountProblems(dir: string): Warning[] {
  const { point, options } = mountOf(dir, readMountInfo())
  if (!options.includes('noexec')) return []
  return [
    {
      code: 'data-noexec',
      message: `programs and native addons cannot start, because ${point} is mounted noexec`,
      hint: 'mount it without noexec, or move the data directory',
    },
  ]
}

/** LMDB and SQLite are not safe on a network file system. */
export function fileSystemCheck(dir: string, mountInfo = readMountInfo()): Check {
  const name = 'file system'
  const { type } = mountOf(dir, mountInfo)
  if (!networkTypes.some(pattern => pattern.test(type))) return { name, status: 'ok', note: type }
  return {
    name,
    status: 'warn',
    note: `${dir} is on a network file system (${type}), where the database can be corrupted`,
    hint: 'move the data directory to a local disk or a block volume',
  }
}
