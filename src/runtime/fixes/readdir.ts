/**
 * Node lists a directory in the order of its names, and programs rely on that to run migrations or
 * to join numbered files. Bun lists it in the order of the file system.
 */
import type { Dirent } from 'node:fs'
import { bundledPreload } from './names.ts'

type Entry = string | Buffer | Dirent
type Callback = (error: unknown, entries?: Entry[]) => void

/** This loads `node:fs/promises`, which takes too long for a function that lists no directory. */
export function sortDirectoryListings(): void {
  const fs = process.getBuiltinModule('node:fs')
  const { promises } = fs
  fs.readdirSync = new Proxy(fs.readdirSync, {
    apply: (target, self, args) => sorted(Reflect.apply(target, self, args)),
  })
  promises.readdir = new Proxy(promises.readdir, {
    apply: (target, self, args) => Reflect.apply(target, self, args).then(sorted),
  })
  fs.readdir = new Proxy(fs.readdir, {
    apply: (target, self, args) => Reflect.apply(target, self, args.map(sortingIfCallback)),
  })
  // fnd's own code has imported these modules, which has fixed the values of their named exports.
  process.getBuiltinModule('node:module').syncBuiltinESMExports()
}

function sortingIfCallback(argument: unknown): unknown {
  if (typeof argument !== 'function') return argument
  const callback: Callback = (error, entries) =>
    entries === undefined ? argument(error) : argument(error, sorted(entries))
  return callback
}

/** Also hides the preload, because code that loads every module of its directory would load it. */
function sorted(entries: Entry[]): Entry[] {
  return entries
    .map(entry => ({ entry, key: keyOf(entry) }))
    .filter(({ key }) => key !== bundledPreload && !key.endsWith(`/${bundledPreload}`))
    .sort((one, other) => Number(one.key > other.key) - Number(one.key < other.key))
    .map(({ entry }) => entry)
}

/** In a recursive listing, a directory stays before its contents. */
function keyOf(entry: Entry): string {
  if (typeof entry === 'string') return entry
  return 'parentPath' in entry ? `${entry.parentPath}/${entry.name}` : entry.toString()
}
