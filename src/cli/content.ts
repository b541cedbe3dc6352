/** What a file or directory comes to as a bundle. The tracer is loaded only when it is needed. */
import { realpathSync, statSync } from 'node:fs'
import type { BundleContent } from './bundle.ts'
import { CliError } from './failure.ts'
import type { FnOptions } from './options.ts'
import { isNodeScript } from './script.ts'

export interface CodeOptions extends Pick<FnOptions, 'envFile'> {
  /** The module of a directory to begin with. */
  readonly main?: string
  readonly exec?: boolean
  readonly entry?: string
  readonly include?: readonly string[]
}

export async function contentOf(path: string, options: CodeOptions): Promise<BundleContent> {
  const isFile = (one: string) => statSync(one, { throwIfNoEntry: false })?.isFile()
  const envFiles = (options.envFile?.paths ?? []).filter(isFile).map(one => realpathSync(one))
  return withoutFiles(await wholeContent(path, options), file => envFiles.includes(file))
}

/** Leaves files out, unless the code names them. */
export function withoutFiles(
  bundle: BundleContent,
  isLeftOut: (file: string) => boolean,
): BundleContent {
  const named = new Set(bundle.inputs)
  const files = bundle.files.filter(
    ({ content }) => !('file' in content) || named.has(content.file) || !isLeftOut(content.file),
  )
  return { ...bundle, files }
}

async function wholeContent(path: string, options: CodeOptions): Promise<BundleContent> {
  const { bundleModule, bundleProgram } = await import('./bundle.ts')
  if (options.exec === true) return bundleProgram(path, options.entry, options.include)
  if (options.entry !== undefined) {
    throw new CliError('usage', '--entry goes with --exec', { hint: 'name the file itself' })
  }
  const { entryOf } = await import('./entry.ts')
  const entry = entryOf(options.main ?? path)
  if (!/\.[cm]?[jt]sx?$/i.test(entry) && !isNodeScript(entry)) {
    throw new CliError('usage', `${path} is neither TypeScript nor JavaScript`, {
      hint: 'a program is deployed with --exec',
    })
  }
  const isDir = statSync(path).isDirectory()
  return bundleModule(entry, { include: options.include ?? [], ...(isDir ? { dir: path } : {}) })
}
