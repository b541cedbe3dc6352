/** Refuses settings with which no instance could work. A rollback is never refused for them. */

import { FndError } from '../../base/errors.ts'
import { runsOnce } from '../../model/images/service.ts'
import { hasTcpPorts } from '../../model/network/private-ports.ts'
import type { Fn } from '../../model/objects.ts'
import { schedulesOf } from '../../model/schedules/schedule.ts'
import { restoringSetting } from '../../model/settings/settings.ts'
import type { FnState } from '../../store/state/transition.ts'
import { manifestOf } from '../objects/deployed-hosts.ts'
import { checkFnStarts } from '../objects/environment.ts'
import { enforce, type Facts, forWrittenFns, isRollback, isWritten, type Rule } from './rule.ts'

export const fitsProcess: Rule = ({ fns }, facts) =>
  fns.flatMap(change => {
    const { before, after } = change
    if (after === undefined) return []
    const inputsOf = ({ app, wanted }: FnState) => [
      ...[app.config, wanted.config, wanted.image, wanted.memoryMb],
      manifestOf(facts, wanted)?.kind,
    ]
    // A config that is too long already does not stand in the way of other changes.
    if (before && Bun.deepEquals(inputsOf(before), inputsOf(after))) return []
    const judge = (state: FnState, onlyWarns: boolean) =>
      enforce(state, onlyWarns, () => checkFnStarts(facts, state.app, state.wanted))
    const goesBack =
      isRollback(change) || facts.undoesDeploy || restoringSetting in after.app.annotations
    // Nor does a function that cannot start stand in the way of a change of its app's config.
    const wasBroken = !isWritten(change) && before !== undefined && judge(before, true).length > 0
    return judge(after, goesBack || wasBroken)
  })

/** The address of a private port would otherwise be printed, and nothing would accept there. */
export const hasStartCommand: Rule = forWrittenFns((change, facts) =>
  enforce(change.after, isRollback(change), () => checkStartCommand(facts, change.after.fn)),
)

/** Every run of such a schedule would fail. */
export const runsCommands: Rule = forWrittenFns((change, facts) =>
  enforce(change.after, isRollback(change), () => {
    const { fn } = change.after
    const schedule = schedulesOf(fn.annotations).find(one => one.command !== undefined)
    const entering = schedulesOf(fn.annotations).find(one => one.enter)
    if (entering !== undefined && (fn.image.startsWith('bundle:') || runsOnce(fn))) {
      const message = `${fn.name} has no running container, so its schedule ${entering.name} cannot enter one; remove enter`
      throw new FndError('invalid-field', { field: 'annotations', message })
    }
    const kind = manifestOf(facts, fn)?.kind
    const isFnImage = kind === undefined && !fn.image.startsWith('bundle:')
    if (schedule === undefined || (kind !== 'static' && !isFnImage)) return
    const what = isFnImage ? 'the image of a function' : 'a static site'
    const message = `${fn.name} is ${what}, so its schedule ${schedule.name} cannot run a command; put the schedule on a service`
    throw new FndError('invalid-field', { field: 'annotations', message })
  }),
)

/** Throws `FndError`. */
export function checkStartCommand(facts: Pick<Facts, 'bundles'>, fn: Fn): void {
  const manifest = manifestOf(facts, fn)
  if (!hasTcpPorts(fn) || (manifest === undefined && fn.image.startsWith('bundle:'))) return
  if (manifest?.kind === 'service' && manifest.processes.web !== undefined) return
  const fix =
    manifest === undefined || manifest.kind === 'service' || manifest.kind === 'image'
      ? 'give it one with --start or with web: in a Procfile'
      : "deploy a directory with one, as in: fnd deploy <directory> --start 'node server.js'"
  const message =
    `${fn.name} has no start command, so it cannot have private ports; ${fix}, ` +
    "or remove the ports with --tcp ''"
  throw new FndError('invalid-field', { field: 'annotations', message })
}
