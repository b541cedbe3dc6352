import { assert } from '../../base/errors.ts'

/** The worker as one script. In the executable, `build.ts` replaces this with the built text. */
export async function workerSource(): Promise<string> {
  const built = await Bun.build({
    entrypoints: [new URL('./main.ts', import.meta.url).pathname],
    target: 'bun',
  })
  const [artifact] = built.outputs
  assert(artifact !== undefined, 'a build without errors has one output')
  return artifact.text()
}
