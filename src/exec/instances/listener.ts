/**
 * Finds the socket of a starting function, which binds it in its directory and then links it as
 * `lsnr.sock`. The function owns the directory and is not trusted: every name is opened without
 * following links, and the socket is used by its inode, which the descriptor pins. Nothing that
 * the function does later can redirect fnd.
 */

import { closeSync, constants, fstatSync, openSync, readlinkSync } from 'node:fs'
import { ignoreCodes } from '../../base/errors.ts'
import { O_PATH } from '../../linux/constants.ts'

const socketName = 'lsnr.sock'

/** The kind of listener: a plain HTTP server, fnd's runtime, or code that speaks http-stream. */
interface Listener {
  readonly protocol: 'server' | 'runtime' | 'fdk'
  /** The code is an HTTP server with routes of its own, and not a function's handler. */
  readonly servesHttp: boolean
  readonly takesOnlyEvents?: true
}

/**
 * Listeners by the name of the socket that the link leads to. Code that speaks http-stream may
 * choose its name, so those of the runtime are unusual.
 */
const listeners: ReadonlyMap<string, Listener> = new Map([
  ['http.sock', { protocol: 'server', servesHttp: true }],
  ['.fnd-app.sock', { protocol: 'runtime', servesHttp: true }],
  ['.fnd-fn.sock', { protocol: 'runtime', servesHttp: false }],
  ['.fnd-events.sock', { protocol: 'runtime', servesHttp: false, takesOnlyEvents: true }],
])

export type ListenerStatus =
  | { readonly kind: 'absent' }
  | { readonly kind: 'refused'; readonly reason: string }
  /** `connect` to `path` reaches the socket for as long as `fd` is open. */
  | ({ readonly kind: 'ready'; readonly fd: number; readonly path: string } & Listener)

/** Undefined if the directory has disappeared along with its process. */
export function openListenerDir(path: string): number | undefined {
  const flags = O_PATH | constants.O_DIRECTORY | constants.O_NOFOLLOW
  return ignoreCodes(['ENOENT', 'ESRCH', 'ENOTDIR', 'ELOOP'], () => openSync(path, flags))
}

export function findListener(dirFd: number): ListenerStatus {
  const dir = `/proc/self/fd/${dirFd}`
  const target = targetOf(`${dir}/${socketName}`)
  if (target === undefined) return { kind: 'absent' }
  if (target.includes('/') || target === '..' || target === '.') {
    return { kind: 'refused', reason: `${socketName} points outside of its directory` }
  }
  const flags = O_PATH | constants.O_NOFOLLOW
  // The function chooses the name, so any error from the kernel is a refusal, not a bug in fnd.
  const fd = openOrCode(`${dir}/${target}`, flags)
  if (typeof fd === 'string') {
    const why = fd === 'ENOENT' ? 'points to nothing' : `cannot be opened: ${fd}`
    return { kind: 'refused', reason: `${socketName} ${why}` }
  }
  if (!fstatSync(fd).isSocket()) {
    closeSync(fd)
    return { kind: 'refused', reason: `${socketName} is not a socket` }
  }
  const listener = listeners.get(target) ?? { protocol: 'fdk', servesHttp: false }
  return { kind: 'ready', fd, path: `/proc/self/fd/${fd}`, ...listener }
}

/** The link's target, or the name itself if the function bound its socket there directly. */
function targetOf(path: string): string | undefined {
  try {
    return readlinkSync(path)
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException
    // A directory that the function made unreadable counts as empty.
    if (code === 'ENOENT' || code === 'EACCES') return undefined
    if (code === 'EINVAL') return socketName
    throw cause
  }
}

/** A descriptor, or the code of the error. */
function openOrCode(path: string, flags: number): number | string {
  try {
    return openSync(path, flags)
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException
    if (code === undefined) throw cause
    return code
  }
}
