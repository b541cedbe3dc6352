import { fileURLToPath } from 'node:url'
import { assert } from '../base/errors.ts'

/** The runtime as one script. In the executable, `build.ts` replaces this with the built text. */
export function runtimeSource(): Promise<string> {
  return scriptOf(new URL('./main.ts', import.meta.url))
}

export async function scriptOf(main: URL, target: 'bun' | 'node' = 'bun'): Promise<string> {
  const built = await Bun.build({ entrypoints: [fileURLToPath(main)], target })
  const [artifact] = built.outputs
  assert(artifact !== undefined, 'a build without errors has one output')
  return artifact.text()
}
