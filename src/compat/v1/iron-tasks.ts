/**
 * Offers queued calls to workers outside fnd, as IronFunctions tasks. A reservation is logged as a
 * lost attempt that is due again in a minute. It therefore holds on every node and across restarts,
 * and only one of two concurrent workers can record it.
 */
import { isUtf8 } from 'node:buffer'
import { timeText } from '../../api/objects/json.ts'
import { idForm } from '../../base/ids/ids.ts'
import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { ironPayload, readCall } from '../../exec/docker/stdio/format-call.ts'
import { callEnv } from '../../exec/docker/stdio/format-env.ts'
import { policyOf } from '../../model/queue/retry-policy.ts'
import { fnSettings, isOfferedAsTask, routeSettings } from '../../model/settings/settings.ts'
import { decodeHead } from '../../queue/envelope.ts'
import type { LeaderPort } from '../../queue/ports.ts'
import { unstamped } from '../../queue/remote.ts'
import type { ChangeResults, Content } from '../../store/queue/commands.ts'
import type { CallRow } from '../../store/queue/rows.ts'
import type { Store } from '../../store/replica.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { V1Task } from '../../wire/compat.ts'
import type { Tasks } from './tasks.ts'

const reservationMs = 60_000
/** Stored with the attempt, where it marks a reservation. It must not change. */
const reserved = 'Reserved through /tasks'
/** How many calls of one function a request considers. */
const candidatesMax = 16

interface IronTasksDeps {
  readonly store: Store
  readonly readBarrier: Pick<ReadBarrier, 'linearize'>
  readonly leader: LeaderPort
}

export function ironTasks({ store, readBarrier, leader }: IronTasksDeps): Tasks {
  const { queue, routes } = store
  const endAttempt = async (id: string, row: CallRow, outcome: 'lost' | 'done') => {
    const nowMs = Date.now()
    const end = {
      id,
      outcome,
      attempt: row.attempt,
      dueMs: nowMs + reservationMs,
      keepMs: policyOf(routes.fnById(row.fnId)?.fn.annotations ?? {}).keepResultsMs,
      startedMs: nowMs,
      endedMs: nowMs,
      nodeId: store.identity.nodeId,
      status: 0,
      error: outcome === 'lost' ? reserved : '',
      followUps: [],
    }
    const { result } = await leader.commit({ type: 'end', ...unstamped, ends: [end] })
    return (result as ChangeResults)[0] === 'ok'
  }
  const reserveFrom = async (route: FnRoute) => {
    const { runningMax, isPaused, startIntervalMs } = policyOf(route.fn.annotations)
    // Only the leader can count starts against a rate limit.
    if (isPaused || startIntervalMs !== undefined) return undefined
    // The calls at the head of the queue are leased to fnd's own nodes.
    const due = queue.due(route.fn.id, Date.now(), runningMax + candidatesMax, '')
    for (const { id } of due.slice(runningMax)) {
      const [row, request] = [queue.call(id), queue.request(id)]
      if (!row || row.dueMs > Date.now() || !request || !fitsInJson(request)) continue
      const task = { ...taskOf(route, id, request), created_at: timeText(row.keptMs) }
      if (await endAttempt(id, row, 'lost')) return task
    }
    return undefined
  }
  return {
    async reserve() {
      await readBarrier.linearize()
      if (store.state.isQueuePaused() || store.state.isHeldAsReplaced()) return null
      for (const { fnId } of queue.functions()) {
        const route = routes.fnById(fnId)
        const task = route && isOfferedAsTask(route.fn.annotations) && (await reserveFrom(route))
        if (task) return task
      }
      return null
    },
    async finish(id) {
      await readBarrier.linearize()
      const row = idForm.test(id) ? queue.call(id) : undefined
      return row?.attempts.at(-1)?.error === reserved && (await endAttempt(id, row, 'done'))
    },
  }
}

function fitsInJson({ file, body }: Content): boolean {
  return file === undefined && isUtf8(body)
}

function taskOf(
  { app, fn }: FnRoute,
  id: string,
  { head, body }: Content,
): Omit<V1Task, 'created_at'> {
  const call = readCall(`POST /call\r\n${decodeHead(head).lines}fn-call-id: ${id}`, fn.id)
  const spec = {
    env: { ...app.config, ...fn.config },
    format: 'default',
    dialect: 'iron',
    appName: app.name,
    fnName: fn.name,
    memoryMb: fn.memoryMb,
    milliCpus: fnSettings(fn.annotations).milliCpus,
    route: routeSettings(fn.annotations),
  } as const
  return {
    id,
    app_name: app.name,
    path: spec.route.path ?? call.path,
    image: fn.image,
    priority: 0,
    timeout: fn.timeoutS,
    payload: Buffer.from(ironPayload(call) ?? body).toString(),
    env_vars: callEnv(spec, call),
  }
}
