/**
 * The script that runs before the code of every service on the embedded runtime, and of functions
 * whose packages need it. It also runs in their threads and child processes.
 */
import { preferInstalledPackages } from '../packages/hooks.ts'
import { keepDispatchersOfRequests } from './dispatcher/install.ts'
import { preloadInChildren, preloadInNodeThreads, preloadInWebWorkers } from './inheritance.ts'
import { installFixes } from './install.ts'
import { isFirst } from './once.ts'
import { sortDirectoryListings } from './readdir.ts'

/** The path of this script, which `source.ts` provides. */
declare const filename: string

// A bundle's copy is also loaded by Node, and by releases whose Bun lacks these hooks.
if (
  typeof Bun !== 'undefined' &&
  Bun.semver.order(Bun.version, '1.5.0') >= 0 &&
  isFirst('preload')
) {
  installFixes()
  keepDispatchersOfRequests()
  sortDirectoryListings()
  preferInstalledPackages()
  preloadInWebWorkers(filename)
  preloadInNodeThreads(filename)
  preloadInChildren(filename)
}
