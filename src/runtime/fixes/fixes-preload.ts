/**
 * The script that runs first in every function on the embedded runtime, and in its threads and
 * child processes. Unlike `preload.ts`, it leaves the loading of modules to Bun.
 */
import { preloadInChildren, preloadInThreads } from './inheritance.ts'
import { installFixes } from './install.ts'

/** The path of this script, which `source.ts` provides. */
declare const filename: string

installFixes()
preloadInThreads(filename)
preloadInChildren(filename)
