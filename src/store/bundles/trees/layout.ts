/**
 * Where trees are stored:
 *
 * objects/<id>          a file, page or root, named by its content
 * pending/<hash>        marks an upload, whose objects garbage collection must keep
 * sha256-<hex>/files/   the tree as hard links to objects, or what differs from its base
 * sha256-<hex>/base     the hash of that base, which has none itself
 * sha256-<hex>/verified its modification time is that of the last check that it passed
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'

export const hashPattern = /^sha256-[0-9a-f]{64}$/
export const draftPrefix = '.tmp-'

export class Layout {
  readonly dir: string
  readonly objects: string
  readonly pending: string

  constructor(dir: string) {
    this.dir = dir
    this.objects = `${dir}/objects`
    this.pending = `${dir}/pending`
  }

  object(id: string): string {
    return `${this.objects}/${id}`
  }

  tree(hash: string): string {
    return `${this.dir}/${hash}`
  }

  files(hash: string): string {
    return `${this.tree(hash)}/files`
  }

  stamp(hash: string): string {
    return `${this.tree(hash)}/verified`
  }

  baseOf(hash: string): string | undefined {
    const path = `${this.tree(hash)}/base`
    const base = existsSync(path) ? readFileSync(path, 'utf8') : ''
    return hashPattern.test(base) ? base : undefined
  }

  list(): string[] {
    return existsSync(this.dir) ? readdirSync(this.dir).filter(name => hashPattern.test(name)) : []
  }

  newDraft(): string {
    return `${this.dir}/${draftPrefix}${crypto.randomUUID()}`
  }
}
