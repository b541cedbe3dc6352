/** The names under which the preloads are stored. */

/** The log recognises the file's frames by this name, so it must differ from a project's files. */
export const preloadName = 'fnd-preload.js'

/** The name of `fixes-preload.ts`. */
export const fixesPreloadName = 'fnd-fixes.js'

/** The program that runs a function. The preloads are in the folder `bin` beside it. */
export const runtimeName = 'worker.js'

/** The copy at the root of a function's bundle. A manifest that lists it asks for the preload. */
export const bundledPreload = 'fnd-preload.cjs'

/** The flag as a word of `BUN_OPTIONS`. */
export function preloadFlag(path: string): string {
  return `--preload=${path.replace(/[^\w/.-]/g, '\\$&')}`
}
