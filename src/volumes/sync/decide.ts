/** The three-way comparison of one path of a synced volume. Pure. */

import type { TreeEntry } from '../../store/bundles/trees/entries.ts'

/**
 * Identifies what is at a path: `directory`, `link:<target>`, or the object id of a file, which is
 * its hash and an `x` if it is executable. Undefined stands for a path that does not exist.
 */
export type Content = string | undefined

export const directory = 'directory'
export const linkPrefix = 'link:'
/** A content that equals nothing that a project can have, and so is never replaced. */
export const foreign = 'foreign'

export function contentOf({ id, target }: TreeEntry): string {
  return id ?? (target === undefined ? directory : linkPrefix + target)
}

export function isFile(content: Content): content is string {
  return content !== undefined && /^[0-9a-f]{64}x?$/.test(content)
}

/** Modes are not compared, because many entry points run `chmod -R` on what they mount. */
export function isSame(a: Content, b: Content): boolean {
  return isFile(a) && isFile(b) ? a.slice(0, 64) === b.slice(0, 64) : a === b
}

export function defaultModeOf(content: Content): number {
  return isFile(content) && !content.endsWith('x') ? 0o644 : 0o755
}

export interface Versions {
  /** What the project had when it was last applied. */
  readonly base: Content
  /** What the project has now. */
  readonly wanted: Content
  /** What the volume has. */
  readonly present: Content
}

/**
 * Decides on a path that the project has changed. A service's write always stays, because the
 * volume has its only copy, while the user still has the project's version.
 */
export function decideChange({
  base,
  wanted,
  present,
}: Versions): 'agrees' | 'apply' | 'keep' | 'conflict' {
  if (isSame(present, wanted)) return 'agrees'
  if (isSame(present, base)) return 'apply'
  return wanted === undefined ? 'keep' : 'conflict'
}

/** Paths are relative to a named volume, and `''` is its top. */
export function joinPath(dir: string, below: string): string {
  return dir === '' || below === '' ? dir + below : `${dir}/${below}`
}

export function isInside(path: string, dir: string): boolean {
  return dir === '' || path === dir || path.startsWith(`${dir}/`)
}

export function pathBelow(path: string, dir: string): string {
  return dir === '' ? path : path.slice(dir.length + 1)
}

/** Whether a mount of `subpath` shows the path. */
export function isVisible(
  path: string,
  { subpath, covered }: { readonly subpath: string; readonly covered: readonly string[] },
): boolean {
  return isInside(path, subpath) && !covered.some(one => isInside(path, one))
}

/** Whether `present` can be what is left if overwriting `old` with `next` is interrupted. */
export function isMixOf(present: Uint8Array, old: Uint8Array, next: Uint8Array): boolean {
  if (present.length < old.length) return false
  return present.every((byte, at) => byte === next[at] || byte === old[at])
}
