/**
 * Gives queued calls to workers outside fnd, as the tasks of IronFunctions. A reservation is an
 * attempt in the log that ends as lost and is due again in a minute. So it holds on every node and
 * over a restart, and of two workers that ask at once only one ends that attempt.
 */
import { isUtf8 } from 'node:buffer'
import { timeText } from '../api/objects/json.ts'
import type { Tasks } from '../api/v1/tasks.ts'
import { ironPayload, readCall } from '../exec/docker/format-call.ts'
import { callEnv } from '../exec/docker/format-env.ts'
import { idForm } from '../ids.ts'
import { decodeHead } from '../queue/envelope.ts'
import { policyOf } from '../queue/policy.ts'
import type { LeaderPort } from '../queue/ports.ts'
import { unstamped } from '../queue/remote.ts'
import type { ChangeResults, Content } from '../store/queue/commands.ts'
import type { CallRow } from '../store/queue/rows.ts'
import { fnSettings, routeSettings } from '../store/state/settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { ClusterNode } from './cluster.ts'

const reservationMs = 60_000
const reserved = 'Reserved through /tasks'
/** Calls of one function that a request looks at. */
const candidatesMax = 16

export function ironTasks({ store, fresh }: ClusterNode, leader: LeaderPort): Tasks {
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
  const reserveOf = async (route: FnRoute) => {
    // fnd's own nodes hold the calls at the head of the line.
    const { runningMax } = policyOf(route.fn.annotations)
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
      await fresh.linear()
      for (const { fnId } of queue.functions()) {
        const route = routes.fnById(fnId)
        const task = route && isForWorkers(route) && (await reserveOf(route))
        if (task) return task
      }
      return null
    },
    async finish(id) {
      await fresh.linear()
      const row = idForm.test(id) ? queue.call(id) : undefined
      return row?.attempts.at(-1)?.error === reserved && (await endAttempt(id, row, 'done'))
    },
  }
}

/** A worker knows one way to run a task: a container that gets the payload on stdin. */
function isForWorkers({ fn }: FnRoute): boolean {
  const { dialect, format } = fnSettings(fn.annotations)
  return dialect === 'iron' && format === 'default'
}

function fitsInJson({ file, body }: Content): boolean {
  return file === undefined && isUtf8(body)
}

function taskOf({ app, fn }: FnRoute, id: string, { head, body }: Content): object {
  const call = readCall(`POST /call\r\n${decodeHead(head).lines}fn-call-id: ${id}`, fn.id)
  const spec = {
    env: { ...app.config, ...fn.config },
    format: 'default',
    dialect: 'iron',
    appName: app.name,
    fnName: fn.name,
    memoryMb: fn.memoryMb,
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
