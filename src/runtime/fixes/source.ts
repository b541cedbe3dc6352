import { fileURLToPath } from 'node:url'
import { assert } from '../../base/errors.ts'

const built = await Bun.build({
  entrypoints: [fileURLToPath(new URL('./preload.ts', import.meta.url))],
  target: 'node',
  format: 'cjs',
  // Without the comments that name source files, the text is the same in every directory.
  minify: { syntax: true, whitespace: true, identifiers: false },
})
const [artifact] = built.outputs
assert(artifact !== undefined, 'a build without errors has one output')

/** The preload as one CommonJS script. `build.ts` replaces this module with the text. */
export const preloadSource = `((filename) => {${await artifact.text()}})(__filename)`
