/** The system calls that give an instance of a web service its writable directories. */
import { closeSync, openSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import {
  AT_FDCWD,
  AT_SYMLINK_NOFOLLOW,
  CLONE_NEWNS,
  CLONE_NEWUSER,
  MOUNT_ATTR_IDMAP,
  MOUNT_ATTR_RDONLY,
  MOVE_MOUNT_F_EMPTY_PATH,
  MS_BIND,
  MS_NODEV,
  MS_NOSUID,
  S_IFREG,
} from '../../linux/constants.ts'
import { reap, Script } from '../../linux/syscall.ts'
import type { VolumeDir } from '../files/volume.ts'
import { openTree } from '../process/namespaces/root.ts'
import type { Mounts } from '../process/sandbox.ts'
import { addHostVolumes, stepsTo } from './volume-mounts.ts'

/** A tmpfs, of which the instance sees only the parts that are mounted elsewhere. */
export const scratchDir = '/.fnd/rw'
export const sandboxHome = '/home/app'

/** Directories of the scratch file system, and where they appear. */
const scratchMounts = { tmp: '/tmp', home: sandboxHome, var: '/var', run: '/run' }
/** Where runtimes and servers write with the defaults of their distribution. */
const usualDirs = ['tmp', 'log', 'cache', 'lib', 'lib/php', 'lib/php/sessions', 'lib/php/session']

export interface SandboxFiles {
  /** Read-only layers for an overlay, top first, or a copy that everybody may write to. */
  readonly project: { readonly layers: readonly string[] } | { readonly copy: string }
  readonly bytesMax: number
  /** The size of `/dev/shm`. */
  readonly sharedBytesMax: number
  /** Host paths to mount read-only, by their path in the sandbox, below `/.fnd`. */
  readonly tools: Readonly<Record<string, string>>
  readonly volumes?: readonly VolumeDir[] | undefined
}

/** For level `namespaces`. All that the instance writes is in memory, and goes with it. */
export function sandboxMounts(files: SandboxFiles): Mounts {
  const { project, bytesMax, sharedBytesMax, tools, volumes = [] } = files
  const mountPoints = volumes.flatMap(({ path }) => (path.startsWith('/') ? stepsTo(path) : []))
  const add: Mounts['add'] = (script, uid, fds, hostPaths) => {
    const makeOwn = (name: string) =>
      script
        .must('mkdirat', AT_FDCWD, join(scratchDir, name), 0o755)
        .must('fchownat', AT_FDCWD, join(scratchDir, name), uid, uid, 0)
    const makeStep = (path: string) =>
      script
        .maybe('mkdirat', AT_FDCWD, path, 0o755)
        .maybe('fchownat', AT_FDCWD, path, uid, uid, AT_SYMLINK_NOFOLLOW)
    const attach = (source: string, target: string, attributes: number, usersFd = 0) => {
      const fd = fds.adopt(openTree(source, attributes, usersFd), closeSync)
      script.must('move_mount', fd, '', AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH)
    }
    const size = `size=${bytesMax},nr_inodes=${Math.max(4096, bytesMax / 4096)}`
    const shared = `mode=1777,size=${sharedBytesMax},nr_inodes=65536`
    script
      .must('umask', 0o22)
      .must('mount', 'tmpfs', scratchDir, 'tmpfs', MS_NOSUID | MS_NODEV, `mode=0700,${size}`)
      .must('mount', 'shm', '/dev/shm', 'tmpfs', MS_NOSUID | MS_NODEV, shared)
    for (const [name, target] of Object.entries(scratchMounts)) {
      makeOwn(name).must('mount', join(scratchDir, name), target, 0, MS_BIND, 0)
    }
    for (const name of usualDirs) makeOwn(`var/${name}`)
    script.must('symlinkat', '/run', AT_FDCWD, '/var/run')
    // The instance's own /var hides what the root has there. A volume keeps its place.
    for (const { path, source, isDirectory } of hostPaths) {
      if (!path.startsWith('/var/') || mountPoints.includes(path)) continue
      for (const step of stepsTo(path).slice(0, isDirectory ? undefined : -1)) makeStep(step)
      if (!isDirectory) script.must('mknodat', AT_FDCWD, path, S_IFREG | 0o644, 0)
      attach(source, path, MOUNT_ATTR_RDONLY)
    }
    for (const [target, source] of Object.entries(tools)) attach(source, target, MOUNT_ATTR_RDONLY)
    if ('copy' in project) attach(project.copy, '/fn', 0)
    else {
      const usersFd = fds.adopt(openUserMapping(uid), closeSync)
      const lower = project.layers.map((layer, index) => {
        makeOwn(`lower${index}`)
        attach(
          layer,
          join(scratchDir, `lower${index}`),
          MOUNT_ATTR_RDONLY | MOUNT_ATTR_IDMAP,
          usersFd,
        )
        return join(scratchDir, `lower${index}`)
      })
      for (const name of ['upper', 'work']) makeOwn(name)
      addOverlay(script, lower, scratchDir, '/fn', 'redirect_dir=on')
    }
    for (const { path, source } of volumes) {
      const target = resolve('/fn', path)
      for (const step of stepsTo(target)) makeStep(step)
      attach(source, target, 0)
    }
  }
  return { cloneFlags: 0, mountPoints, home: sandboxHome, add }
}

/**
 * For level `process`: an overlay at `<dir>/app`, which only the instance sees. The user namespace
 * maps fnd's user to itself, and only serves to allow the mount.
 */
export function overlayMounts(
  layers: readonly string[],
  dir: string,
  volumes: readonly VolumeDir[] = [],
): Mounts {
  const add = (script: Script) => {
    const [uid, gid] = ownIds()
    script.writeFile('/proc/self/setgroups', 'deny')
    script.writeFile('/proc/self/uid_map', `${uid} ${uid} 1`)
    script.writeFile('/proc/self/gid_map', `${gid} ${gid} 1`)
    if (layers.length === 0) return addHostVolumes(script, dir, volumes)
    // Without `volatile`, the instance's exit would flush the whole file system.
    addOverlay(script, layers, dir, join(dir, 'app'), 'userxattr,volatile')
    // The kernel creates these directories with mode 0, so after a crash `rm -r` would fail on the
    // data.
    for (const name of ['', 'incompat', 'incompat/volatile']) {
      script.maybe('fchmodat', AT_FDCWD, join(dir, 'work/work', name), 0o700)
    }
    addHostVolumes(script, dir, volumes)
  }
  return { cloneFlags: CLONE_NEWUSER | CLONE_NEWNS, add }
}

function addOverlay(
  script: Script,
  layers: readonly string[],
  dir: string,
  target: string,
  more: string,
): void {
  const quote = (path: string) => path.replace(/[\\,:]/g, '\\$&')
  const writable = `upperdir=${quote(dir)}/upper,workdir=${quote(dir)}/work`
  const options = `lowerdir=${layers.map(quote).join(':')},${writable},${more}`
  script.must('mount', 'overlay', target, 'overlay', MS_NOSUID | MS_NODEV, options)
}

/** A user namespace for an idmapped mount, in which fnd's files appear to belong to `uid`. */
function openUserMapping(uid: number): number {
  // The child exits at once, and keeps its namespace until it is reaped.
  const { pid } = new Script().must('umask', 0).launch(CLONE_NEWUSER)
  try {
    const [ownUid, ownGid] = ownIds()
    writeFileSync(`/proc/${pid}/uid_map`, `${ownUid} ${uid} 1`)
    writeFileSync(`/proc/${pid}/gid_map`, `${ownGid} ${uid} 1`)
    return openSync(`/proc/${pid}/ns/user`, 'r')
  } finally {
    reap(pid, true)
  }
}

function ownIds(): [uid: number, gid: number] {
  return [process.geteuid?.() ?? 0, process.getegid?.() ?? 0]
}
