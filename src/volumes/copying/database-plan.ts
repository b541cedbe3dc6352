/**
 * Finds where a copy meets the data directory of a database server, before anything is changed.
 * A server starts on a mix of two such directories, and then returns wrong rows without an error.
 *
 * Paths are in Latin-1, because a name need not be UTF-8.
 */

import { lstatSync, readdirSync } from 'node:fs'
import { dirname, join, relative, sep } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { type DatabaseKind, findCompleteKind, findKind } from './database-kinds.ts'

export interface PlannedCopy {
  readonly from: string
  readonly to: string
  /** The outermost directory that may be a data directory around `to`. */
  readonly top: string
  /** Whether a snapshot has the present files, so that the copy may delete them. */
  readonly mayReplace: boolean
}

interface DataDirectory {
  readonly path: string
  readonly kind: DatabaseKind
}

export class DatabasePlan {
  /** The server's name for each data directory that the copy replaces as a whole. */
  readonly replaced = new Map<string, string>()
  /** The server's name for each data directory that gets a part which it did not have. */
  readonly extended = new Map<string, string>()
  readonly #copy: PlannedCopy

  /** Throws `FndError` if the copy would mix two databases. */
  constructor(copy: PlannedCopy) {
    this.#copy = copy
    const around: DataDirectory[] = []
    let path = copy.top
    for (const name of relative(copy.top, copy.to).split(sep).filter(Boolean)) {
      if (this.#admitPart(path, around)) return
      const kind = findKind(this.#list(path))
      if (kind !== undefined) around.push({ path, kind })
      path = join(path, name)
    }
    this.#visit(copy.from, copy.to, around)
  }

  #visit(from: string, to: string, around: readonly DataDirectory[]): void {
    if (this.#admitPart(to, around) || !isDirectory(from)) return
    const names = this.#list(from)
    if (!isDirectory(to)) {
      // The target may be a link, so nothing below it is examined.
      const owner = around.find(one => names.some(name => isPart(one, join(to, name))))
      if (owner !== undefined) this.extended.set(owner.path, owner.kind.name)
      return
    }
    const present = findKind(this.#list(to))
    const copied = findCompleteKind(names)
    if (copied === undefined) {
      const inner = present === undefined ? around : [...around, { path: to, kind: present }]
      for (const name of names) this.#visit(join(from, name), join(to, name), inner)
    } else if (present !== undefined && this.#copy.mayReplace) {
      this.replaced.set(to, present.name)
    } else {
      this.#refuseLeftovers(from, to, { path: to, kind: present ?? copied })
    }
  }

  /**
   * Returns whether the path is a part of a database. A part may only fill a gap, as the log of a
   * base backup or an imported tablespace does.
   */
  #admitPart(path: string, around: readonly DataDirectory[]): boolean {
    const owner = around.find(one => isPart(one, path))
    if (owner === undefined) return false
    if (this.#hasFiles(path)) {
      throw refusal(
        `${nameIn(owner, path)} is a part of the ${owner.kind.name} data in the target, and a ` +
          'mix of two databases is corrupt. Copy a whole data directory instead',
      )
    }
    this.extended.set(owner.path, owner.kind.name)
    return true
  }

  /** A merge gives the right result only if it overwrites every file of the former database. */
  #refuseLeftovers(from: string, to: string, owner: DataDirectory, isInPart = false): void {
    const copied = new Set(this.#list(from))
    for (const name of this.#list(to)) {
      const path = join(to, name)
      const isData = isInPart || isPart(owner, path)
      const isSeparate = !isData && !copied.has(name) && findKind(this.#list(path)) !== undefined
      if (isSeparate) continue
      if (isDirectory(path)) this.#refuseLeftovers(join(from, name), path, owner, isData)
      else if (isData && !copied.has(name)) {
        throw refusal(
          `the target has other ${owner.kind.name} data, such as ${nameIn(owner, path)}, and a ` +
            'mix of two databases is corrupt. Copy into a new or empty directory instead',
        )
      }
    }
  }

  #hasFiles(path: string): boolean {
    if (isDirectory(path)) return this.#list(path).some(name => this.#hasFiles(join(path, name)))
    return lstatSync(bytesOf(path), { throwIfNoEntry: false }) !== undefined
  }

  #list(dir: string): string[] {
    // A copy out of a volume is unpacked inside its target.
    const draft = dirname(this.#copy.from)
    try {
      const names = isDirectory(dir) ? readdirSync(bytesOf(dir), 'latin1') : []
      return names.filter(name => join(dir, name) !== draft)
    } catch (cause) {
      // A user may write below a directory, such as /home, without the right to list it.
      if (['EACCES', 'EPERM', 'ENOTDIR'].includes(Object(cause).code)) return []
      throw cause
    }
  }
}

function isPart(owner: DataDirectory, path: string): boolean {
  return owner.kind.part.test(nameIn(owner, path))
}

function nameIn(owner: DataDirectory, path: string): string {
  return bytesOf(relative(owner.path, path).replaceAll(sep, '/')).toString()
}

function isDirectory(path: string): boolean {
  return lstatSync(bytesOf(path), { throwIfNoEntry: false })?.isDirectory() === true
}

function bytesOf(latin1: string): Buffer {
  return Buffer.from(latin1, 'latin1')
}

function refusal(reason: string): FndError {
  return new FndError('volume-refused', { detail: `nothing was copied: ${reason}` })
}
