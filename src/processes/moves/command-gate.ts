/**
 * Keeps planned moves and an app's commands apart. A move waits for the migrations and scheduled
 * commands that are running, and new ones wait until the volume has arrived.
 */

import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { sleep } from '../../base/time/wait.ts'
import { inBody } from '../../cluster/link/formats.ts'
import { type GatherResult, PeerMethod } from '../../cluster/link/peer-method.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { ManagedPool } from '../../exec/managed-pool.ts'
import { hasPrivatePorts } from '../../model/network/private-ports.ts'
import type { Warning } from '../../model/warnings/health.ts'
import {
  affectedBy,
  type CommandReport,
  commandsText,
  type PlannedMove,
  type RunningCommand,
} from './decide.ts'

/** The longest that a move waits for commands, or a command for a move. */
export const moveWaitMsMax = 900_000
const pollMs = 500
const triesMax = 10
/** A hold outlasts its request until the leader has begun the move. */
export const holdMs = 3000

type CommandKind = 'schedule' | 'release'

/** The apps for which the nodes start no command of each kind for a moment. */
type Holds = is.Infer<typeof isHolds>
const isHolds = is.object({ schedule: is.array(is.text), release: is.array(is.text) })

const isCommand = is.object({ app: is.text, fn: is.text, callId: is.optional(is.text) })
const commandsMethod = new PeerMethod('commands.running', {
  request: inBody(isHolds),
  response: inBody(is.object({ commands: is.array(isCommand), servedApps: is.array(is.text) })),
})

export class CommandGate {
  readonly #cluster: ClusterParts
  readonly #pool: Pick<ManagedPool, 'runningSpecs'>
  readonly #gather: (holds: Holds) => Promise<GatherResult<CommandReport>>
  readonly #running = new Set<RunningCommand>()
  readonly #holds = new Set<Holds>()
  readonly #waits = new Set<() => Warning[]>()

  constructor(cluster: ClusterParts, pool: Pick<ManagedPool, 'runningSpecs'>) {
    this.#cluster = cluster
    this.#pool = pool
    cluster.problems.add(() => [...this.#waits].flatMap(warnings => warnings()))
    this.#gather = commandsMethod.share(cluster, holds => {
      this.#holds.add(holds)
      cluster.clock.after(holdMs, () => this.#holds.delete(holds))
      return { commands: [...this.#running], servedApps: this.#servedApps() }
    })
  }

  /** Moves wait for the command until the result is disposed. */
  add(command: RunningCommand): Disposable {
    this.#running.add(command)
    return { [Symbol.dispose]: () => void this.#running.delete(command) }
  }

  /** Whether a command that began now might lose its database to a move. */
  isClosed(app: string, kind: CommandKind): boolean {
    if (this.#holds.values().some(holds => holds[kind].includes(app))) return true
    const volumes = this.#cluster.state.volumes()
    return volumes.some(({ name, move }) => move !== undefined && name.startsWith(`${app}/`))
  }

  /** For a move that tries again later instead of waiting. */
  async wouldCutOff(move: PlannedMove): Promise<boolean> {
    return (await this.waitForCommands(move, 0, new AbortController().signal)).length > 0
  }

  /** Returns the commands that are still running after `timeoutMs`. */
  async waitForCommands(
    move: PlannedMove,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<RunningCommand[]> {
    const { clock } = this.#cluster
    const deadlineMs = clock.monotonicMs() + timeoutMs
    const look = async (holds: Holds) => affectedBy(move, await this.#reports(holds))
    let found = await look({ schedule: [], release: [] })
    const warnings = (): Warning[] => found.commands.map(command => warningOf(move, command))
    this.#waits.add(warnings)
    using _ = { [Symbol.dispose]: () => void this.#waits.delete(warnings) }
    while (found.apps.length > 0) {
      // Overlapping schedules would never leave a gap, but a deploy may need its next job to end.
      const isLastLook = found.commands.length === 0
      found = await look({ schedule: found.apps, release: isLastLook ? found.apps : [] })
      if (signal.aborted) throw new FndError('client-gone')
      if (found.commands.length === 0 ? isLastLook : clock.monotonicMs() >= deadlineMs) break
      if (found.commands.length > 0) await sleep(clock, pollMs)
    }
    return found.commands
  }

  /** A busy node may miss one request, which must not pass for the end of its commands. */
  async #reports(holds: Holds): Promise<GatherResult<CommandReport>['responses']> {
    for (let tries = 1; ; tries++) {
      const { responses, missing } = await this.#gather(holds)
      const isLate = this.#cluster.peers
        .states()
        .some(one => one.isConnected && missing.includes(one.id))
      if (!isLate || tries === triesMax) return responses
    }
  }

  #servedApps(): string[] {
    const { state, store, nodeId } = this.#cluster
    const volumes = state.volumes().filter(({ home }) => home === nodeId)
    const routes = this.#pool.runningSpecs().flatMap(({ fnId }) => store.routes.fnById(fnId) ?? [])
    return [
      ...volumes.map(({ name }) => name.slice(0, name.indexOf('/'))),
      ...routes.filter(({ fn }) => hasPrivatePorts(fn)).map(({ app }) => app.name),
    ]
  }
}

function warningOf({ node }: PlannedMove, command: RunningCommand): Warning {
  const { app, fn, callId } = command
  return {
    code: 'move-waiting',
    message: `a move off node ${node} waits for ${commandsText([command])}`,
    hint: `wait for it, or stop it with: fnd ${callId ? `calls cancel ${callId}` : `abort ${app}`}`,
    subject: `${app}/${fn}`,
    expected: true,
  }
}
