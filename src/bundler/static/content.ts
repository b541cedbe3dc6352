/** Builds the bundle of a static site: its files, and compressed copies of those that are text. */
import { readdirSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { join, posix, resolve } from 'node:path'
import { promisify } from 'node:util'
import { brotliCompress, constants, gzip } from 'node:zlib'
import { CliError } from '../../base/cli-error.ts'
import { Lanes } from '../../base/serial.ts'
import { codings, compressedBytesMin, contentTypeOf, isCompressible } from '../../http/content.ts'
import { immutableDir, siteDir } from '../../model/manifests/site.ts'
import type { BundleContent, BundleFile, FileOnDisk } from '../bundle.ts'
import { type DirectoryOptions, describeLeftOut, explainUnreadable } from '../directory/list.ts'
import { hashedFiles } from './hashed.ts'
import { listSite } from './list.ts'
import { foreignRuleWarnings, staleBuildWarnings } from './project-warnings.ts'
import { ruleWarnings, standInFor } from './rule-warnings.ts'

const compressedBytesMax = 64 * 2 ** 20
/** Every deploy compresses all text, and the highest levels take twenty times as long. */
const brotliQuality = 6

/** `served` is `.`, or the name of the project's directory that its build writes. */
export async function bundleSite(
  project: string,
  served: string,
  options: DirectoryOptions,
): Promise<BundleContent> {
  const dir = join(project, served)
  if (options.include?.length) {
    throw new CliError('usage', '--include does not apply to a static site', {
      hint: 'copy the file into the directory, or name it after a ! in .fndignore',
    })
  }
  try {
    const listing = listSite(dir, options.envFiles ?? [], options.projectDir ?? project)
    const { files, leftOut } = listing
    if (files.size === 0) throw new CliError('usage', `${dir} has no files to serve`)
    if (files.has('package.json') && !files.has('index.html')) {
      throw new CliError('usage', `${dir} looks like the source of a site: it has no index.html`, {
        hint: 'deploy the directory that its build writes, or name package.json in .fndignore',
      })
    }
    const warnings = ruleWarnings(project, files)
    warnings.push(...foreignRuleWarnings(project, listing))
    if (served !== '.') warnings.push(...staleBuildWarnings(project, served, listing))
    if (!files.has('index.html') && !files.has('index.htm')) {
      warnings.push(`warning: ${dir} has no index.html`)
    }
    const marks = hashedFiles(dir, [...files.keys()]).map(immutableMark)
    const lanes = new Lanes(availableParallelism())
    const stored = [...files].map(([path, file]) => {
      const standIn = standInFor(path, files)
      if (standIn === undefined) return lanes.run(() => withCopies(path, file))
      return [{ path: `${siteDir}/${path}`, content: Buffer.from(standIn), isExecutable: false }]
    })
    const sources = served === '.' ? [] : readdirSync(project).filter(name => name !== served)
    return {
      manifest: { version: 1, kind: 'static' },
      files: [...(await Promise.all(stored)).flat(), ...marks],
      inputs: [],
      // A build may replace its directory, which would end a watch of that.
      inputDir: resolve(project),
      omitted: [...sources, ...leftOut.map(one => posix.join(served, one.path))],
      notes: [...describeLeftOut(leftOut), ...warnings],
    }
  } catch (cause) {
    throw explainUnreadable(cause)
  }
}

function immutableMark(path: string): BundleFile {
  return { path: `${immutableDir}/${path}`, content: new Uint8Array(), isExecutable: false }
}

async function withCopies(path: string, content: FileOnDisk): Promise<BundleFile[]> {
  const plain = { path: `${siteDir}/${path}`, content, isExecutable: false }
  const isInRange = content.bytes >= compressedBytesMin && content.bytes <= compressedBytesMax
  if (!isInRange || !isCompressible(contentTypeOf(path))) return [plain]
  const bytes = await readFile(content.file)
  const params = {
    [constants.BROTLI_PARAM_QUALITY]: brotliQuality,
    [constants.BROTLI_PARAM_SIZE_HINT]: bytes.length,
  }
  const compressed = {
    br: await promisify(brotliCompress)(bytes, { params }),
    gzip: await promisify(gzip)(bytes),
  }
  const copies = codings
    .filter(coding => compressed[coding].length < bytes.length)
    .map(coding => ({ ...plain, path: `${coding}/${path}`, content: compressed[coding] }))
  return [plain, ...copies]
}
