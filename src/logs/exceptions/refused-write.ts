/** Recognises a write that failed for lack of a volume, in what an instance printed. Pure. */

const refusal = /EROFS|EACCES|ENOENT|read-only file|permission denied|no such file/i
const readOnly = /EROFS|read-only file/i
/** Other platforms have a writable /data or /app, which may not even exist here. */
const customaryDir = /(?<![\w./-])\/(?:data|app(?:\/[\w-]+(?![\w.-]))?)(?![\w.-])/

/** The argument for `--volume`, which is a placeholder if the output names no known directory. */
export function missingVolumeIn(output: string): string | undefined {
  if (!refusal.test(output)) return undefined
  const refusals = output
    .split('\n')
    .filter(line => refusal.test(line))
    .join()
  return customaryDir.exec(refusals)?.[0] ?? (readOnly.test(refusals) ? '<path>' : undefined)
}

/** What fnd adds to the log after a line. A missing file in a mounted path has another cause. */
export function volumeHintFor(line: string, mounted: readonly string[]): string | undefined {
  const dir = missingVolumeIn(line)
  // An error's properties repeat its code, without the path.
  if (dir === undefined || /^\s+code:/.test(line)) return undefined
  if (mounted.some(path => path.startsWith('/') && line.includes(path))) return undefined
  return `fnd: to write files there and keep them, deploy with --volume ${dir}`
}
