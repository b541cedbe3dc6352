/** The preloads, each as one CommonJS script. `build.ts` replaces this module with their texts. */
import { fileURLToPath } from 'node:url'
import { assert } from '../../base/errors.ts'

async function buildScript(entry: string): Promise<string> {
  const built = await Bun.build({
    entrypoints: [fileURLToPath(new URL(entry, import.meta.url))],
    target: 'node',
    format: 'cjs',
    // Without the comments that name source files, the text is the same in every directory.
    minify: { syntax: true, whitespace: true, identifiers: false },
  })
  const [artifact] = built.outputs
  assert(artifact !== undefined, 'a build without errors has one output')
  return `((filename) => {${await artifact.text()}})(__filename)`
}

export const preloadSource = await buildScript('./preload.ts')
export const fixesPreloadSource = await buildScript('./fixes-preload.ts')
