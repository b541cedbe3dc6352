/** This node as the queue's leader: it commits commands, and has a `Leader` for each term. */
import { FndError } from '../errors.ts'
import type { Member } from '../raft/driver.ts'
import type { AttemptEnd, ChangeResults, Limits, QueueCommand } from '../store/queue/commands.ts'
import type { QueueMetrics } from '../watch/queue-metrics.ts'
import { fnIdOf } from './envelope.ts'
import { Leader, type LeaderParts } from './leader.ts'
import type { LeaderPort, Receipt, Report } from './ports.ts'
import { unstamped } from './remote.ts'

export interface LeadershipParts
  extends Omit<LeaderParts, 'term' | 'record' | 'sweep' | 'appliedIndex'> {
  readonly member: Pick<Member, 'role' | 'status' | 'read' | 'onChange' | 'appliedIndex'>
  readonly limits: Limits
  readonly nodeName: (id: number) => string
  readonly metrics: QueueMetrics
}

export class Leadership implements LeaderPort, Disposable {
  readonly #parts: LeadershipParts
  readonly #stopListening: () => void
  #leader: Leader | undefined
  /** The term that is led, or being confirmed; 0 for none. */
  #term = 0

  constructor(parts: LeadershipParts) {
    this.#parts = parts
    this.#stopListening = parts.member.onChange(() => {
      if (parts.member.role !== 'leader') this.#resign()
    })
  }

  get isLeading(): boolean {
    return this.#leader !== undefined
  }

  [Symbol.dispose](): void {
    this.#stopListening()
    this.#resign()
  }

  tick(): void {
    const { member } = this.#parts
    const term = member.role === 'leader' ? member.status().term : 0
    if (term === this.#term) return this.#leader?.tick()
    this.#resign()
    if (term === 0) return
    this.#term = term
    // A confirmed read has applied all ends that earlier leaders recorded.
    member.read(isConfirmed => {
      if (this.#term !== term) return
      if (!isConfirmed) return this.#resign()
      this.#leader = new Leader({
        ...this.#parts,
        term,
        appliedIndex: () => member.appliedIndex,
        record: ends => this.#record(ends),
        sweep: () => this.commit({ type: 'sweep', atMs: 0 }),
      })
    })
  }

  async commit(command: QueueCommand): Promise<Receipt> {
    const { member, queue, limits, nodeName, metrics } = this.#parts
    const { term } = member.status()
    const stamped = { ...command, atMs: Date.now(), limits }
    const { index, result } = await queue.propose(stamped)
    if (command.type === 'cancel' && (result as ChangeResults)[0] === 'ok') metrics.cancelled += 1
    const ackedBy: string[] = []
    if (command.type === 'keep') {
      const { progress } = member.status()
      // Only a leader knows who has the entry. Asked again, the next one will say.
      if (progress.size === 0) throw new FndError('outcome-unknown')
      for (const [node, { match }] of progress) if (match >= index) ackedBy.push(nodeName(node))
    }
    return { index, term, ackedBy, result }
  }

  async report(node: number, reports: readonly Report[]): Promise<void> {
    if (this.#leader === undefined) throw new FndError('no-leader')
    await this.#leader.report(node, reports)
  }

  async #record(ends: readonly AttemptEnd[]): Promise<void> {
    const { queue, metrics } = this.#parts
    const rows = ends.map(({ id }) => queue.call(id))
    const results = (await this.commit({ type: 'end', ...unstamped, ends })).result as ChangeResults
    for (const [at, { outcome, startedMs }] of ends.entries()) {
      const row = rows[at]
      if (row && results[at] === 'ok')
        metrics.attempted(fnIdOf(row.fnId), outcome, startedMs - row.dueMs)
    }
  }

  #resign(): void {
    this.#leader?.[Symbol.dispose]()
    this.#leader = undefined
    this.#term = 0
  }
}
