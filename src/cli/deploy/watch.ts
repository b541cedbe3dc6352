import { existsSync, type FSWatcher, statSync, watch } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import type { BundleContent } from '../../bundler/bundle.ts'
import { isInDataDir } from '../../bundler/files.ts'
import { isWithin, relativePath, slashed } from '../../bundler/platform.ts'
import type { Session } from '../session.ts'
import type { Terminal } from '../terminal.ts'

export type Sources = Pick<BundleContent, 'inputs' | 'inputDir' | 'files' | 'omitted'> &
  Partial<Pick<BundleContent, 'manifest'>>

/** Editors save in several steps; changes within this time count as one save. */
const debounceMs = 60

/** File timestamps come from the kernel's coarse clock, which lags by up to a tick. */
const clockTickMs = 10

/**
 * Deploys, and redeploys after every change to an input, one deploy at a time. After an error it
 * prints the message and keeps watching. It watches directories rather than files, because many
 * editors save by renaming a new file over the old one.
 */
export async function deployOnChange(
  session: Session,
  deploy: (onBuild: () => void) => Promise<Sources>,
  path: string,
  stopped?: AbortSignal,
): Promise<void> {
  const full = resolve(path)
  if (!existsSync(full)) throw new CliError('usage', `there is no file or directory ${path}`)
  const isDir = statSync(full).isDirectory()
  const sources = new SourceWatcher(session.terminal)
  let inputs: readonly string[] = []
  for (;;) {
    const changed = sources.changed()
    const startedMs = Date.now()
    try {
      const content = await deploy(() => sources.beginBuild())
      const { inputDir: tree } = content
      inputs = content.inputs
      sources.watch(inputs, { tree, isSelective: true })
      sources.omitted = content.omitted
      sources.checkSince(startedMs, watchedFiles(content))
    } catch (cause) {
      if (stopped?.aborted) return
      const error = recoverable(cause)
      for (const line of error.lines(session.isJson)) session.terminal.note(line)
      // Any file may fix the error, including one that does not exist yet.
      const tree = isDir ? full : undefined
      sources.watch([...inputs, ...error.files, ...(isDir ? [] : [full])], { tree })
      sources.checkSince(startedMs, [...inputs, ...error.files])
    }
    await sources.endBuild()
    if (!session.isJson) session.terminal.note('waiting for changes; stop with Ctrl-C')
    await changed
  }
}

/** Throws what no save can fix. A file may vanish while it is read, as in a git checkout. */
function recoverable(cause: unknown): CliError {
  if (cause instanceof CliError && cause.reason !== 'unauthorized') return cause
  if ((cause as NodeJS.ErrnoException).code !== 'ENOENT') throw cause
  return new CliError('failed', (cause as Error).message, { cause })
}

/** The sources of a project. If one part is a whole directory, all of the project is watched. */
export function mergeSources(path: string, parts: readonly Sources[]): Sources {
  const inputs = parts.flatMap(part => part.inputs)
  if (parts.every(part => part.inputDir === undefined)) return { inputs, files: [] }
  const inputDir = resolve(statSync(path).isDirectory() ? path : dirname(path))
  const omitted = parts
    .flatMap(({ inputDir: dir = '', omitted = [] }) => omitted.map(one => join(dir, one)))
    .filter(one => !inputs.some(input => isWithin(input, one)))
    .map(one => relativePath(inputDir, one))
  return { inputs, files: [], inputDir, omitted }
}

/** The packages of a service are too many to watch. An install also changes its lock file. */
export function watchedFiles({ inputs, files, manifest }: Sources): string[] {
  const packed = files
    .filter(({ path }) => manifest?.kind !== 'service' || !path.includes('/node_modules/'))
    .flatMap(file => ('file' in file.content ? [file.content.file] : []))
  return [...inputs, ...packed]
}

/** Watches a set of directories, and reports the next relevant change. */
class SourceWatcher {
  /** Paths that are not deployed, relative to the watched directory. */
  omitted: readonly string[] | undefined
  readonly #terminal: Terminal
  readonly #watchers = new Map<string, FSWatcher>()
  #tree: string | undefined
  /** The files that changed during the running deploy and the one before, if they had a build. */
  #written: Set<string> | undefined
  #writtenBefore: ReadonlySet<string> = new Set()
  /** The relevant files outside of the tree; undefined means all. */
  #inputs: ReadonlySet<string> | undefined
  #timer: Timer | undefined
  #resolve: (() => void) | undefined

  constructor(terminal: Terminal) {
    this.#terminal = terminal
  }

  /** Call this before a deploy, so that a save during the deploy is not missed. */
  changed(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#resolve = resolve
    return promise
  }

  /** Watches all of `tree`, and the directories of other files: if selective, only those files. */
  watch(files: readonly string[], options: { tree: string | undefined; isSelective?: boolean }) {
    const { tree, isSelective } = options
    const outside = files.filter(file => tree === undefined || !isWithin(file, tree))
    const dirs = new Set([...(tree === undefined ? [] : [tree]), ...outside.map(dirname)])
    for (const [dir, watcher] of this.#watchers) {
      if (dirs.has(dir) && (dir === tree) === (dir === this.#tree)) continue
      watcher.close()
      this.#watchers.delete(dir)
    }
    this.#tree = tree
    this.#inputs = isSelective ? new Set(outside) : undefined
    for (const dir of dirs) {
      if (this.#watchers.has(dir) || !existsSync(dir)) continue
      const recursive = dir === tree
      const watcher = watch(dir, { recursive }, (_event, name) => this.#onEvent(dir, name))
      // The directory itself was removed, which the next deploy reports.
      watcher.on('error', () => this.#onEvent(dir, null))
      this.#watchers.set(dir, watcher)
    }
  }

  beginBuild(): void {
    this.#written ??= new Set()
  }

  async endBuild(): Promise<void> {
    if (this.#written === undefined) return
    // The last file events of the build may not have arrived yet.
    await Bun.sleep(debounceMs)
    this.#writtenBefore = this.#written
    this.#written = undefined
  }

  /** Catches files that were saved after they were read and before they were watched. */
  checkSince(startedMs: number, files: readonly string[]): void {
    const newer = files.filter(file => {
      const stat = statSync(file, { throwIfNoEntry: false })
      return stat !== undefined && stat.mtimeMs > startedMs - clockTickMs && !this.#isOutput(file)
    })
    if (newer.length > 0) this.#debounce()
  }

  /**
   * Whether every deploy writes the file, so that reacting to it would cause an endless loop. That
   * holds for this command's redirected output, and for the output of build commands, which is
   * recognized by changing during two builds in a row.
   */
  #isOutput(file: string): boolean {
    this.#written?.add(file)
    if (this.#written !== undefined && this.#writtenBefore.has(file)) return true
    return this.#terminal.writesTo(file)
  }

  #onEvent(dir: string, given: string | null): void {
    if (given !== null) {
      const name = slashed(given)
      const file = resolve(dir, name)
      if (dir !== this.#tree && this.#inputs?.has(file) === false) return
      if (this.omitted?.some(path => `${name}/`.startsWith(`${path}/`))) return
      if (/(?:^|\/)\.git(?:\/|$)/.test(name) || isInDataDir(file, dir)) return
      if (this.#isOutput(file)) return
    }
    this.#debounce()
  }

  #debounce(): void {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#resolve?.(), debounceMs)
  }
}
