import { CliError } from '../../../base/cli-error.ts'
import type { BundleFile } from '../../../bundler/bundle.ts'
import type { FndClient } from '../../client.ts'

/** Smaller bundles skip the request: servers accept them unless their limit was lowered. */
const checkedBytesMin = 16 * 1024 * 1024

/** Throws `CliError`, before anything is copied, if the files exceed the server's limit. */
export async function checkBundleSize(
  client: FndClient,
  files: readonly BundleFile[],
): Promise<void> {
  if (totalOf(files) < checkedBytesMin) return
  const status = await client.request('GET /fnd/v1/status')
  checkBytes(files, status.bundle_bytes_max)
}

function sizeOf({ content }: BundleFile): number {
  return content instanceof Uint8Array ? content.byteLength : content.bytes
}

function totalOf(files: readonly BundleFile[]): number {
  return files.reduce((sum, file) => sum + sizeOf(file), 0)
}

export function checkBytes(
  files: readonly BundleFile[],
  bytesMax: number,
  remedy = 'remove unneeded files',
): void {
  const bytes = totalOf(files)
  if (bytes <= bytesMax) return
  const largest = files.reduce((most, file) => (sizeOf(file) > sizeOf(most) ? file : most))
  const mb = (count: number) => `${Math.ceil(count / 1e6)} MB`
  throw new CliError(
    'failed',
    `the files total ${mb(bytes)}, but the server accepts at most ${mb(bytesMax)}; ` +
      `the largest is ${largest.path} with ${mb(sizeOf(largest))}`,
    { hint: `${remedy}, or raise the server's FND_MAX_BUNDLE_SIZE` },
  )
}
