import { scriptOf } from '../source.ts'
import { nodeFileNames } from './file-names.ts'

/** The programs for Node by their file names. In the executable, `build.ts` embeds this result. */
export async function nodeSources(): Promise<Record<string, string>> {
  const at = (path: string) => new URL(path, import.meta.url)
  return {
    [nodeFileNames.runtime]: await scriptOf(at('./main.ts'), 'node'),
    [nodeFileNames.loader]: await scriptOf(at('./loader.ts'), 'node'),
    [nodeFileNames.compiler]: await scriptOf(at('./compiler/main.ts')),
  }
}
