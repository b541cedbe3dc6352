/** Collects the problems of all nodes for `fnd status`. */
import { FndError } from '../base/errors.ts'
import * as is from '../base/shape.ts'
import type { Problems } from '../health/problems.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { NodeId } from '../raft/core/types.ts'
import { inBody, inHead } from './link/formats.ts'
import { PeerMethod } from './link/peer-method.ts'
import type { PeerHandlers, Peers } from './link/types.ts'
import type { ClusterStatus } from './members/control.ts'

export interface ProblemsDeps {
  readonly problems: Problems
  readonly peers: Pick<Peers, 'call'>
  readonly nodes: () => readonly NamedNode[]
}

interface NamedNode {
  readonly id: NodeId
  readonly name: string
}

interface NodeProblems {
  readonly node: NamedNode
  readonly problems: readonly Warning[]
}

interface ProblemsResponse {
  readonly problems: readonly Warning[]
  readonly isRefreshing: boolean
}

const isWarning = is.objectOf<Warning>({
  // A newer node may send a code that this one does not know, and it is shown like any other.
  code: is.text as is.Check<Warning['code']>,
  subject: is.optional(is.text),
  message: is.text,
  hint: is.text,
  nodes: is.optional(is.array(is.count)),
  expected: is.optional(is.literal(true)),
})

const problemsMethod = new PeerMethod('node.problems', {
  request: inHead(is.object({ ageMsMax: is.optional(is.number) })),
  response: inBody(is.object({ problems: is.array(isWarning), isRefreshing: is.boolean })),
  timeoutMs: 750,
})

/** How old the results of slow sources may be for routine requests, and for `fnd status`. */
export const routineAgeMs = 60_000
const freshAgeMs = 500
const refreshWaitMs = 8000
const pollMs = 25
/** Keeps a response bounded when, for example, thousands of certificates fail. */
const perCodeMax = 20
/** These warnings already say that a node is unreachable. */
const absentCodes = ['voter-down', 'node-down', 'node-replaced', 'node-leaving']

const unresponsive: Warning = {
  code: 'node-unresponsive',
  message: 'it did not report its state in time, so its problems are unknown',
  hint: 'if this persists, check the load and the network of that node, and run fnd status there',
}

export function problemHandlers(problems: Problems): PeerHandlers['calls'] {
  return problemsMethod.serve(({ ageMsMax }) => localProblems(problems, ageMsMax))
}

/** Adds the problems of all nodes to a status. With `isFresh`, waits for their slow sources. */
export async function withProblems(
  deps: ProblemsDeps,
  status: ClusterStatus,
  isFresh: boolean,
): Promise<ClusterStatus> {
  const absent = status.warnings.flatMap(({ code, nodes = [] }) =>
    absentCodes.includes(code) ? nodes : [],
  )
  const self = { id: status.nodeId, name: status.name }
  const others = deps.nodes().filter(({ id }) => id !== self.id && !absent.includes(id))
  const reports = await Promise.all(
    [self, ...others].map(async node => {
      const fetchReport = async (ageMsMax?: number) =>
        node === self
          ? localProblems(deps.problems, ageMsMax)
          : fetchProblems(deps, node.id, ageMsMax)
      let response = await fetchReport(isFresh ? freshAgeMs : routineAgeMs)
      // Short requests in a loop, because one long request would also wait long for a frozen node.
      const deadlineMs = performance.now() + refreshWaitMs
      while (isFresh && response.isRefreshing && performance.now() < deadlineMs) {
        await Bun.sleep(pollMs)
        response = await fetchReport()
      }
      return { node, problems: response.problems }
    }),
  )
  // Nothing else is worth fixing on a cluster that has been replaced.
  const rankOf = ({ code }: Warning) => (code === 'cluster-replaced' ? 0 : 1)
  const warnings = [...status.warnings, ...mergeProblems(reports)]
  return withWarnings(
    status,
    warnings.sort((a, b) => rankOf(a) - rankOf(b)),
  )
}

/** Replaces the warnings, and lowers the health if one of them is not expected. */
export function withWarnings(status: ClusterStatus, warnings: readonly Warning[]): ClusterStatus {
  const isDegraded = status.health === 'healthy' && warnings.some(one => !one.expected)
  return { ...status, health: isDegraded ? 'degraded' : status.health, warnings }
}

/** Names the node in each message. A problem that several nodes report is listed once. */
function mergeProblems(reports: readonly NodeProblems[]): Warning[] {
  const merged = new Map<string, { problem: Warning; nodes: NamedNode[] }>()
  for (const { node, problems } of reports.toSorted((a, b) => a.node.id - b.node.id)) {
    for (const problem of problems) {
      const key = `${problem.code} ${problem.message} ${problem.hint}`
      merged.set(key, { problem, nodes: [...(merged.get(key)?.nodes ?? []), node] })
    }
  }
  return Array.from(merged.values(), ({ problem, nodes }) => {
    if (problem.nodes !== undefined) return problem
    const names = nodes.map(({ id, name }) => `${name} (node ${id})`).join(', ')
    return { ...problem, message: `${names}: ${problem.message}`, nodes: nodes.map(({ id }) => id) }
  })
}

function localProblems(problems: Problems, ageMsMax: number | undefined): ProblemsResponse {
  if (ageMsMax !== undefined) void problems.refresh(ageMsMax)
  const byCode = Map.groupBy(problems.list(), ({ code }) => code)
  const listed = [...byCode].flatMap(([code, all]) => {
    if (all.length <= perCodeMax) return all
    const message = `${all.length - perCodeMax} more warnings with the code ${code}`
    return [...all.slice(0, perCodeMax), { code, message, hint: 'fix those above first' }]
  })
  return { problems: listed, isRefreshing: problems.isRefreshing }
}

async function fetchProblems(
  { peers }: ProblemsDeps,
  id: NodeId,
  ageMsMax?: number,
): Promise<ProblemsResponse> {
  try {
    return await problemsMethod.call(peers, id, { ageMsMax })
  } catch (cause) {
    if (!(cause instanceof FndError)) throw cause
    return { problems: [unresponsive], isRefreshing: false }
  }
}
