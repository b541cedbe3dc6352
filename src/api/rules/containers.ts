/** Warns of values that the container of a service will not get, or refuses them. */

import { FndError } from '../../base/errors.ts'
import { imageServiceOf } from '../../model/images/service.ts'
import { asksForNoMemoryLimit, hasNoMemoryLimit } from '../../model/services/memory-limit.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { readSettings } from '../../model/settings/setting.ts'
import { notice } from '../../model/warnings/notices.ts'
import { enforce, forWrittenFns, isRollback, type Rule } from './rule.ts'

/** Some images use the variable for something else, such as the port of their database. */
export const replacedPort: Rule = ({ fns }) =>
  fns.flatMap(({ after }) => {
    const { PORT: given } = { ...after?.app.config, ...after?.wanted.config }
    if (after === undefined || given === undefined || !imageServiceOf(after.wanted)) return []
    const { port, setsPort } = readSettings(functionSettings.service, after.wanted.annotations)
    if (port === undefined || setsPort === false || given === String(port)) return []
    const message =
      `warning: ${after.fn.name} gets PORT=${port} from its --port, and not the PORT of its ` +
      'config; to leave the variable alone, pass --no-port-variable'
    return notice('setting-overridden', message)
  })

export const memoryLimit: Rule = ({ fns }) =>
  fns.flatMap(({ before, after }) => {
    if (after === undefined || !asksForNoMemoryLimit(after.wanted)) return []
    const { name, memoryMb } = after.wanted
    if (!hasNoMemoryLimit(after.app, after.wanted)) {
      const message = `warning: ${name} is limited to its --memory of ${memoryMb} MiB, because its app has a memory quota`
      return notice('setting-overridden', message)
    }
    if (!before || !asksForNoMemoryLimit(before.fn) || before.fn.memoryMb === memoryMb) return []
    const message = `warning: ${name} has no memory limit; to hold it to ${memoryMb} MiB, pass --limit-memory`
    return notice('setting-overridden', message)
  })

/** Other settings of containers only get a warning elsewhere, but these are protections. */
export const restrictsContainer: Rule = forWrittenFns(change =>
  enforce(change.after, isRollback(change), () => {
    const { wanted } = change.after
    const settings = readSettings(functionSettings.service, wanted.annotations)
    const isRestricted = settings.isReadOnly || settings.droppedCapabilities !== undefined
    if (!isRestricted || imageServiceOf(wanted)) return
    const field = settings.isReadOnly ? 'read_only' : 'cap_drop'
    const message = `${wanted.name} is no web service in a container, so fnd cannot apply ${field} to it; remove the setting, or deploy it with a Dockerfile`
    throw new FndError('invalid-field', { field: 'annotations', message })
  }),
)
