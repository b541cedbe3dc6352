/** Tracks the running commands of services in both drivers, and what this node learns from them. */

import { dataWarning } from '../../model/manifests/service.ts'
import { processTypeOf } from '../../model/services/process-name.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { isWithin } from '../../model/volumes/volume-settings.ts'
import type { FnSpec, OutputSink, StartSpec } from '../driver.ts'
import { DirectoryWatches } from '../files/directory-watches.ts'
import { failureGraceMsOf } from '../instances/stops.ts'
import type { CrashFiles } from './crash-files.ts'
import type { StartHistory } from './endpoint.ts'
import type { LeftFiles, SaveLeftFiles } from './left-files.ts'
import type { CommandOptions } from './running.ts'
import type { ServiceProcess, ServiceProcessOptions } from './service-process.ts'
import { findWritten } from './written.ts'

type CommonOptions = Pick<
  ServiceProcessOptions,
  'watches' | 'diskMb' | 'overDiskGraceMs' | 'onData' | 'onOutput' | 'beforeRemoval'
>

/** What this node has learnt about one version of a function's code. */
interface Memory {
  readonly history: StartHistory
  dataFile?: string
}

const memoriesMax = 10_000

export class ServiceRecords implements Disposable {
  /** The node sets this before the first start. */
  saveLeftFiles: SaveLeftFiles = async () => undefined
  /** The node sets this too. See `CrashFiles`. */
  keepThroughCrash: CrashFiles['keep'] | undefined
  /** The Docker driver sets this: the files of a function's stopped, kept containers. */
  keptFilesOf: (fnId: string) => readonly LeftFiles[] = () => []
  readonly #output: OutputSink
  #watches: DirectoryWatches | undefined
  readonly #memories = new Map<string, Memory>()
  /** The running processes, except trials and one-off commands. */
  readonly #running = new Map<ServiceProcess, StartSpec>()
  /** The last trial of each `app/fn`, if it wrote a database outside its volumes. */
  readonly #trialDatabases = new Map<string, { readonly image: string; readonly path: string }>()

  constructor(output: OutputSink) {
    this.#output = output
  }

  /** Logs the output of the process that `create` returns, and tracks it until it exits. */
  follow<Process extends ServiceProcess>(
    spec: StartSpec,
    { id, oneOff, onOutput }: CommandOptions,
    create: (options: CommonOptions) => Process,
  ): Process {
    const memory = spec.purpose === 'trial' || oneOff ? undefined : this.#memoryOf(spec)
    const onData = (path: string) => {
      if (memory === undefined || memory.dataFile !== undefined) return undefined
      memory.dataFile = path
      return dataWarning(path, {
        usesNamedVolumes: (spec.service?.imageVolumes ?? spec.volume?.mounts) !== undefined,
        keepsContainer: spec.service?.keepsContainer,
        upload: spec.files?.mounts.findLast(({ target }) => isWithin(path, target))?.target,
      })
    }
    this.#watches ??= new DirectoryWatches()
    const started = create({
      watches: this.#watches,
      diskMb: spec.service?.diskMb ?? functionSettings.service.diskMb.default,
      overDiskGraceMs: failureGraceMsOf(spec, spec.purpose),
      onData: memory && onData,
      beforeRemoval: memory && ((dirs, cwd) => this.saveLeftFiles({ ...spec, dirs, cwd })),
      onOutput: async (stream, chunk) => {
        const logged = spec.purpose === 'exec' ? undefined : this.#output.output(id, stream, chunk)
        await Promise.all([logged, onOutput?.(stream, chunk)])
      },
    })
    if (memory !== undefined) this.#running.set(started, spec)
    void started.exited.then(() => this.#running.delete(started))
    return started
  }

  startHistoryOf(spec: StartSpec): StartHistory {
    return spec.purpose === 'trial' ? {} : this.#memoryOf(spec).history
  }

  /** Searches a function's processes of these types, or of all, and prefers a database. */
  async findDataFile(
    fnId: string,
    types?: readonly string[],
  ): Promise<{ path: string; isDatabase: boolean } | undefined> {
    let path: string | undefined
    const kept = types === undefined ? this.keptFilesOf(fnId) : []
    const searches = [
      ...this.#processesOf(fnId, types).map(running => () => running.findWritten()),
      ...kept.map(files => () => findWritten(files.dirs)),
    ]
    for (const search of searches) {
      const { dataFile, database } = (await search()) ?? {}
      if (database !== undefined) return { path: database, isDatabase: true }
      path ??= dataFile
    }
    return path === undefined ? undefined : { path, isDatabase: false }
  }

  /** A database that the regular scans have found in a function's processes of these types. */
  knownDatabaseOf(fnId: string, types?: readonly string[]): string | undefined {
    return this.#processesOf(fnId, types).find(({ database }) => database)?.database
  }

  #processesOf(fnId: string, types: readonly string[] | undefined): ServiceProcess[] {
    return [...this.#running]
      .filter(([, spec]) => spec.fnId === fnId)
      .filter(([, spec]) => types?.includes(processTypeOf(spec.process)) ?? true)
      .map(([running]) => running)
  }

  /** Looks for a database that the running processes of this spec hold outside their volume. */
  async findDatabase(key: string): Promise<string | undefined> {
    for (const [running, spec] of [...this.#running]) {
      const path = spec.key === key ? (await running.findWritten())?.database : undefined
      if (path !== undefined) return path
    }
    return undefined
  }

  /** A file that looks like data, if the function's code has written one on this node. */
  dataFileOf(spec: FnSpec): string | undefined {
    return this.#memories.get(memoryKeyOf(spec))?.dataFile
  }

  running(): [ServiceProcess, FnSpec][] {
    return [...this.#running]
  }

  /** The spec of each running worker. */
  workers(): FnSpec[] {
    return [...this.#running.values()].filter(({ purpose }) => purpose === 'worker')
  }

  trialDatabaseOf(name: string, image: string): string | undefined {
    const found = this.#trialDatabases.get(name)
    return found?.image === image ? found.path : undefined
  }

  async searchTrial({ appName, fnName, image }: FnSpec, trial: ServiceProcess): Promise<void> {
    const name = `${appName}/${fnName}`
    const path = (await trial.findWritten())?.database
    this.#trialDatabases.delete(name)
    if (path !== undefined) this.#trialDatabases.set(name, { image, path })
    const [oldest = ''] = this.#trialDatabases.keys()
    if (this.#trialDatabases.size > memoriesMax) this.#trialDatabases.delete(oldest)
  }

  #memoryOf(spec: FnSpec): Memory {
    const key = memoryKeyOf(spec)
    const memory = this.#memories.getOrInsert(key, { history: {} })
    const [oldest = ''] = this.#memories.keys()
    if (this.#memories.size > memoriesMax) this.#memories.delete(oldest)
    return memory
  }

  [Symbol.dispose](): void {
    this.#watches?.[Symbol.dispose]()
  }
}

function memoryKeyOf({ fnId, image, digest, volume }: FnSpec): string {
  const targets = volume?.mounts?.map(({ target }) => target) ?? []
  return [fnId, image, digest, ...(volume?.paths ?? []), ...targets].join(' ')
}
