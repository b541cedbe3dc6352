import { existsSync, type FSWatcher, statSync, watch } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import type { BundleContent } from '../../bundler/bundle.ts'
import { isDataDir } from '../../bundler/files.ts'
import type { Session } from '../session.ts'
import type { Terminal } from '../terminal.ts'

type Sources = Pick<BundleContent, 'inputs' | 'inputDir' | 'files' | 'omitted'> &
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
  deploy: () => Promise<Sources>,
  path: string,
): Promise<void> {
  const full = resolve(path)
  if (!existsSync(full)) throw new CliError('usage', `there is no file or directory ${path}`)
  const isDir = statSync(full).isDirectory()
  const sources = new SourceWatcher(session.terminal)
  let dirs = [isDir ? full : dirname(full)]
  let inputs: readonly string[] = []
  let isTree = false
  for (;;) {
    const changed = sources.changed()
    const startedMs = Date.now()
    try {
      const content = await deploy()
      isTree = content.inputDir !== undefined
      inputs = content.inputs
      dirs = isTree ? [full] : [...new Set(inputs.map(file => dirname(file)))]
      sources.watchDirs(dirs, isTree, isTree ? undefined : new Set(inputs))
      sources.omitted = content.omitted
      sources.checkSince(startedMs, watchedFiles(content))
    } catch (error) {
      if (!(error instanceof CliError) || error.reason === 'unauthorized') throw error
      for (const line of error.lines(session.isJson)) session.terminal.note(line)
      // Any file may fix the error, including one that does not exist yet.
      const errorDirs = error.files.map(file => dirname(file))
      sources.watchDirs([...new Set([...dirs, ...errorDirs])], isTree, undefined)
      sources.checkSince(startedMs, [...inputs, ...error.files])
    }
    if (!session.isJson) session.terminal.note('waiting for changes; stop with Ctrl-C')
    await changed
  }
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
  /** The relevant files; undefined means all. */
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

  watchDirs(
    dirs: readonly string[],
    isTree: boolean,
    inputs: ReadonlySet<string> | undefined,
  ): void {
    this.#inputs = inputs
    for (const [dir, watcher] of this.#watchers) {
      if (dirs.includes(dir)) continue
      watcher.close()
      this.#watchers.delete(dir)
    }
    for (const dir of dirs) {
      if (this.#watchers.has(dir)) continue
      const watcher = watch(dir, { recursive: isTree }, (_event, name) => this.#onEvent(dir, name))
      // The directory itself was removed, which the next deploy reports.
      watcher.on('error', () => this.#onEvent(dir, null))
      this.#watchers.set(dir, watcher)
    }
  }

  /** Catches files that were saved after they were read and before they were watched. */
  checkSince(startedMs: number, files: readonly string[]): void {
    const isNewer = files.some(file => {
      const stat = statSync(file, { throwIfNoEntry: false })
      if (stat === undefined || stat.mtimeMs <= startedMs - clockTickMs) return false
      return !this.#terminal.writesTo(file)
    })
    if (isNewer) this.#debounce()
  }

  #onEvent(dir: string, name: string | null): void {
    if (name !== null) {
      if (this.#inputs?.has(resolve(dir, name)) === false) return
      if (this.omitted?.some(path => `${name}/`.startsWith(`${path}/`))) return
      // Ignore files that every deploy writes, which would cause an endless loop: this command's
      // redirected output, and a server's data directory.
      if (this.#terminal.writesTo(resolve(dir, name))) return
      const [top = ''] = name.split('/')
      if (name.includes('/') && isDataDir(join(dir, top))) return
    }
    this.#debounce()
  }

  #debounce(): void {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#resolve?.(), debounceMs)
  }
}
