/**
 * Finds and stops the processes of a command in a running container, for which Docker has no
 * request. As root, fnd does that from the host, which needs nothing of the image. Otherwise a
 * shell in the container does it.
 */
import { readFile } from 'node:fs/promises'
import { FndError } from '../../../base/errors.ts'
import { systemClock } from '../../../base/time/clock.ts'
import { pollUntil, withTimeout } from '../../../base/time/wait.ts'
import { isSystemError } from '../../../linux/errors.ts'
import type { Container } from '../container/container.ts'
import { containerPids } from '../resources/usage.ts'
import { membersOf, type ProcessFacts, signalScript } from './members.ts'
import type { Spawner } from './spawn.ts'

export type Signal = 'HUP' | 'TERM' | 'KILL'

export interface ProcessSearch {
  /** The beginning of a `NAME=value` that the processes inherit. */
  readonly marker: string
  /** The host's pid of the first process, which leads a session; 0 if it is not known. */
  readonly pid: number
  /** Without CAP_SYS_PTRACE, even root in a container can read only its own variables. */
  readonly user?: string | undefined
}

const pollMs = { host: 50, inside: 500 }
/** A process that a snapshot has frozen keeps the signal, and dies when it is resumed. */
const killMsMax = 10_000
const scriptMsMax = 30_000

export function isReachedFromHost({ pid }: Container): boolean {
  return pid !== undefined && process.geteuid?.() === 0
}

/** The methods reject with `FndError` or `DockerError` if the search needs the daemon and fails. */
export class CommandProcesses {
  readonly #spawner: Spawner
  readonly #search: ProcessSearch
  readonly #isFromHost: boolean
  /** A session outlasts its marked processes, so it is remembered from one search to the next. */
  #sessions: ReadonlySet<number>

  constructor(spawner: Spawner, search: ProcessSearch) {
    this.#spawner = spawner
    this.#search = search
    this.#isFromHost = isReachedFromHost(spawner.container)
    this.#sessions = new Set(this.#isFromHost && search.pid > 0 ? [search.pid] : [])
  }

  areRunning(): Promise<boolean> {
    return this.#signal([])
  }

  /** Sends the signals, and SIGKILL after `graceMs`. Returns whether there was any process. */
  async stop(signals: readonly Signal[], graceMs: number): Promise<boolean> {
    if (!(await this.#signal(signals))) return false
    if (await this.#repeatWhileRunning([], graceMs))
      await this.#repeatWhileRunning(['KILL'], killMsMax)
    return true
  }

  /** Returns whether processes are left at the timeout. */
  async #repeatWhileRunning(signals: readonly Signal[], timeoutMs: number): Promise<boolean> {
    const haveExited = async () => !(await this.#signal(signals))
    const options = { pollMs: this.#isFromHost ? pollMs.host : pollMs.inside, timeoutMs }
    return !(await pollUntil(systemClock, haveExited, options))
  }

  async #signal(signals: readonly Signal[]): Promise<boolean> {
    if (this.#spawner.container.exit !== undefined) return false
    const sessions = await (this.#isFromHost ? this.#fromHost(signals) : this.#inside(signals))
    this.#sessions = new Set(sessions)
    return sessions.length > 0
  }

  /** Returns the session of each process of the command. */
  async #fromHost(signals: readonly Signal[]): Promise<number[]> {
    const { pid: initPid = 0 } = this.#spawner.container
    const all: ProcessFacts[] = []
    for (const pid of containerPids(initPid)) {
      const facts = await readFacts(pid, this.#search.marker)
      if (facts !== undefined) all.push(facts)
    }
    const members = membersOf(all, initPid, this.#sessions)
    for (const signal of signals) for (const { pid } of members) signalIfRunning(pid, signal)
    return members.map(({ session }) => session)
  }

  async #inside(signals: readonly Signal[]): Promise<number[]> {
    const { marker, user } = this.#search
    const args = [marker, [...this.#sessions].join(' '), signals.join(' ')]
    const { stream, output } = await this.#spawner.spawn({
      Cmd: ['/bin/sh', '-c', signalScript, 'sh', ...args],
      ...(user !== undefined && { User: user }),
    })
    const text = (await withTimeout(systemClock, output.text(), scriptMsMax)) ?? ''
    stream.destroy()
    if (text.endsWith('done'))
      return Array.from(text.matchAll(/^session (\d+)$/gm), ([, session]) => Number(session))
    const detail = 'unless fnd runs as root on the host, the image needs /bin/sh'
    throw new FndError('enter-failed', { detail })
  }
}

/** Undefined if the process has exited. */
async function readFacts(pid: number, marker: string): Promise<ProcessFacts | undefined> {
  const stat = await readOrEmpty(`/proc/${pid}/stat`)
  const [state, parentPid, , session] = stat.slice(stat.lastIndexOf(') ') + 2).split(' ')
  if (stat === '' || state === 'Z') return undefined
  const isMarked = `\0${await readOrEmpty(`/proc/${pid}/environ`)}`.includes(`\0${marker}`)
  return { pid, parentPid: Number(parentPid), session: Number(session), isMarked }
}

/** A database can have thousands of processes, so their files are read off the event loop. */
function readOrEmpty(path: string): Promise<string> {
  return readFile(path, 'latin1').catch(cause => {
    if (!isSystemError(cause)) throw cause
    return ''
  })
}

function signalIfRunning(pid: number, signal: Signal): void {
  try {
    process.kill(pid, `SIG${signal}`)
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    if (Object(cause).code !== 'ESRCH')
      throw new FndError('enter-failed', { detail: `cannot signal process ${pid}`, cause })
  }
}
