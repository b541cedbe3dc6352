/** Refuses `networks` and `outbound` wherever they would not be enforced. */
import { FndError } from '../../base/errors.ts'
import { describeUnenforced, isSeparated, separationOf } from '../../model/network/separation.ts'
import type { Fn } from '../../model/objects.ts'
import { isStopped } from '../../model/services/stopped.ts'
import type { NetworkSurvey } from '../../network/survey.ts'
import type { Transition } from '../../store/state/transition.ts'
import { forWrittenFns, isWritten, type Rule } from './rule.ts'

const isImage = ({ image }: Fn): boolean => !image.startsWith('bundle:')

export const separatesContainer: Rule = forWrittenFns(({ after: { wanted } }) => {
  if (isImage(wanted) || !isSeparated(separationOf(wanted))) return []
  const message =
    `${wanted.name} does not run in a container, so fnd cannot apply networks or outbound to it; ` +
    'remove the setting, or deploy it with a Dockerfile'
  throw new FndError('invalid-field', { field: 'annotations', message })
})

/**
 * Rejects with `FndError` if a change separates a function, and a node could not enforce that. A
 * node that loses its firewall later refuses the start instead.
 */
export async function checkSeparation(
  all: readonly Transition[],
  survey: NetworkSurvey,
): Promise<void> {
  const needsFirewall = (fn: Fn | undefined): boolean =>
    fn !== undefined && isImage(fn) && isSeparated(separationOf(fn)) && !isStopped(fn)
  const change = all
    .flatMap(({ fns }) => fns.filter(isWritten))
    .find(({ before, after }) => needsFirewall(after.wanted) && !needsFirewall(before?.wanted))
  if (change === undefined) return
  for (const { nodeName, gaps } of await survey({ names: [] })) {
    const reason = gaps.node ?? gaps.containers
    if (reason === undefined) continue
    const message = describeUnenforced(change.after.wanted.name, `node ${nodeName}`, reason)
    throw new FndError('invalid-field', { field: 'annotations', message })
  }
}
