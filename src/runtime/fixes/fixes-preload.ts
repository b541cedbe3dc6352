/**
 * The script that runs first in every function on the embedded runtime, and in its threads and
 * child processes. Unlike `preload.ts`, it leaves the loading of modules to Bun.
 */
import { preloadInChildren, preloadInNodeThreads, preloadInWebWorkers } from './inheritance.ts'
import { installFixes } from './install.ts'
import { fixesPreloadName, runtimeName } from './names.ts'

/** The path of this script, which `source.ts` provides. */
declare const filename: string

installFixes()
preloadInWebWorkers(filename)
// The runtime does this later, if the function's manifest calls for it.
const isRuntime = Bun.main === filename.replace(`bin/${fixesPreloadName}`, runtimeName)
if (!isRuntime) preloadInNodeThreads(filename)
preloadInChildren(filename)
