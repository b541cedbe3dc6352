/**
 * The console's files by name, compressed with gzip. In the executable, `build.ts` replaces this
 * module by one that refers to embedded files.
 */
import { bundleConsole } from './bundle.ts'

let bundling: ReturnType<typeof bundleConsole> | undefined

export async function readConsoleFile(name: string): Promise<Uint8Array | undefined> {
  bundling ??= bundleConsole()
  return (await bundling).get(name)
}
