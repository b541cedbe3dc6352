/** Operator warnings about missing copies of files. */

import type { Warning } from '../../model/warnings/health.ts'
import type { ConfState, NodeId } from '../../raft/core/types.ts'
import { type Census, isOnMajority, type Obstacle, type Shortage } from './census.ts'

export interface SurveyResult {
  readonly census: Census
  readonly conf: ConfState
  readonly shortage: Shortage
  /** What cannot run without the files that no responding node holds. */
  readonly lost: readonly string[]
}

export interface FileFacts extends SurveyResult {
  /** Why a membership change waits, if one does. */
  readonly obstacle: Obstacle | undefined
  readonly nameOf: (id: NodeId) => string
}

/** A node usually has a new file sooner than this. */
const overdueMs = 3000
const namedMax = 10

/** Returns zero if too few voters reported; other warnings cover that. */
export function countUnderReplicated({ census, conf, shortage }: SurveyResult): number {
  if (!isOnMajority(conf, new Set(census.keys()))) return 0
  return shortage.underReplicated.length
}

export function fileWarnings(facts: FileFacts): Warning[] {
  const { census, conf, obstacle, nameOf } = facts
  const warnings: Warning[] = []
  const count = countUnderReplicated(facts)
  if (count > 0) {
    const lacking = conf.voters.filter(id => census.get(id)?.missing.size !== 0)
    warnings.push({
      code: 'files-under-replicated',
      message:
        `too few copies of ${filesText(count)} (deployed code or bodies of queued calls): ` +
        `missing or not confirmed on ${lacking.map(nameOf).join(', ')}`,
      hint: 'they are being copied; do not wipe or stop a node until this warning is gone',
    })
  }
  const unavailable = new Set(facts.shortage.unavailable)
  for (const [id, { missing, problem }] of census) {
    let overdue = 0
    for (const [file, ageMs] of missing) if (ageMs >= overdueMs && !unavailable.has(file)) overdue++
    if (overdue === 0) continue
    const message = `${nameOf(id)} still has to copy ${filesText(overdue)}`
    warnings.push({
      code: 'files-copying',
      message: problem === undefined ? message : `${message}: ${problem}`,
      hint: 'wait; if the number does not fall, check the disk space and the log of that node',
    })
  }
  if (facts.lost.length > 0) warnings.push(lostWarning(facts))
  if (obstacle !== undefined) {
    warnings.push({
      code: 'membership-waiting',
      message: `a membership change is waiting, because ${obstacleText(obstacle, nameOf)}`,
      hint:
        obstacle.type === 'last-copy'
          ? `start fnd there; to abandon the files: fnd nodes rm --force ${obstacle.nodes[0]}`
          : 'it continues by itself once the files are copied; fnd nodes shows the progress',
    })
  }
  return warnings
}

function lostWarning({ census, conf, lost, nameOf }: FileFacts): Warning {
  const unreachable = [...conf.voters, ...conf.learners].filter(id => !census.has(id))
  const remedy = 'deploy this code again, and cancel or drop these calls with fnd calls'
  return {
    code: 'files-missing',
    message: `no ${unreachable.length > 0 ? 'reachable ' : ''}node has ${listText(lost)}`,
    hint:
      unreachable.length > 0
        ? `bring back ${unreachable.map(nameOf).join(', ')}; if that is impossible, ${remedy}`
        : remedy,
  }
}

export function obstacleText(obstacle: Obstacle, nameOf: (id: NodeId) => string): string {
  const nodes = obstacle.nodes.map(nameOf).join(', ')
  switch (obstacle.type) {
    case 'no-report':
      return `it is not known yet which files are on ${nodes}`
    case 'copying':
      return `${filesText(obstacle.files)} must first be copied to ${nodes}`
    case 'last-copy':
      return `the only copy of ${filesText(obstacle.files)} may be on ${nodes}`
  }
}

export function listText(items: readonly string[]): string {
  const rest = items.length - namedMax
  return items.slice(0, namedMax).join(', ') + (rest > 0 ? ` and ${rest} more` : '')
}

function filesText(count: number): string {
  return count === 1 ? '1 file' : `${count} files`
}
