/** Tracks the running commands of services in both drivers, and what this node learns from them. */

import { functionSettings } from '../../model/function-settings.ts'
import type { FnSpec, OutputSink } from '../driver.ts'
import { DirectoryWatches } from '../files/directory-watches.ts'
import { forcedGraceMsOf } from '../instances/stops.ts'
import type { Habit } from './endpoint.ts'
import type { CommandOptions } from './running.ts'
import type { ServiceProcess, ServiceProcessOptions } from './service-process.ts'

type CommonOptions = Pick<
  ServiceProcessOptions,
  'watches' | 'diskMb' | 'overDiskGraceMs' | 'onData' | 'onOutput'
>

/** What this node has learnt about one version of a function's code. */
interface Memory {
  readonly habit: Habit
  dataFile?: string
}

const memoriesMax = 10_000

export class ServiceRecords implements Disposable {
  readonly #output: OutputSink
  #watches: DirectoryWatches | undefined
  readonly #memories = new Map<string, Memory>()
  /** Without trials and one-off commands. */
  readonly #running = new Map<ServiceProcess, FnSpec>()
  readonly #workers = new WeakSet<ServiceProcess>()
  /** The last trial of each `app/fn`, if it wrote a database outside its volumes. */
  readonly #trialDatabases = new Map<string, { readonly image: string; readonly path: string }>()

  constructor(output: OutputSink) {
    this.#output = output
  }

  /** Logs the output of the process that `create` returns, and tracks it until it exits. */
  follow<Process extends ServiceProcess>(
    spec: FnSpec,
    { id, oneOff, onOutput, isWorker }: CommandOptions,
    create: (options: CommonOptions) => Process,
  ): Process {
    const memory = spec.isTrial || oneOff ? undefined : this.#memoryOf(spec)
    const onData = (path: string) => {
      if (memory === undefined || memory.dataFile !== undefined) return false
      memory.dataFile = path
      return true
    }
    this.#watches ??= new DirectoryWatches()
    const started = create({
      watches: this.#watches,
      diskMb: spec.service?.diskMb ?? functionSettings.service.diskMb.default,
      overDiskGraceMs: forcedGraceMsOf(spec, 0),
      onData: memory && onData,
      onOutput: async (stream, chunk) => {
        const logged = oneOff ? undefined : this.#output.output(id, stream, chunk)
        await Promise.all([logged, onOutput?.(stream, chunk)])
      },
    })
    if (memory !== undefined) this.#running.set(started, spec)
    if (isWorker) this.#workers.add(started)
    void started.exited.then(() => this.#running.delete(started))
    return started
  }

  habitOf(spec: FnSpec): Habit {
    return spec.isTrial ? {} : this.#memoryOf(spec).habit
  }

  /** Looks at what the processes of these functions hold now. Returns a file for each id. */
  async findDataFiles(fnIds: readonly string[]): Promise<Record<string, string>> {
    const found: Record<string, string> = {}
    for (const [running, { fnId }] of [...this.#running]) {
      const path = fnIds.includes(fnId) && (found[fnId] ?? (await running.findWritten())?.dataFile)
      if (path) found[fnId] = path
    }
    return found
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
    return this.running().flatMap(([process, spec]) => (this.#workers.has(process) ? spec : []))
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
    const memory = this.#memories.get(key) ?? { habit: {} }
    this.#memories.set(key, memory)
    const [oldest = ''] = this.#memories.keys()
    if (this.#memories.size > memoriesMax) this.#memories.delete(oldest)
    return memory
  }

  [Symbol.dispose](): void {
    this.#watches?.[Symbol.dispose]()
  }
}

function memoryKeyOf({ fnId, image, digest, volume }: FnSpec): string {
  return [fnId, image, digest, ...(volume?.paths ?? [])].join(' ')
}
