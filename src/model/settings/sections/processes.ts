/** The settings of a web service's other processes. Pure. */

import { type FnFacts, type Reason, readSettings, type Section } from '../setting.ts'
import { integer, processCounts, seconds } from '../setting-types.ts'
import { isNotService, service } from './service.ts'

export const processes = {
  counts: {
    name: 'processes',
    type: processCounts,
    defaultText: '1 of each type',
    help: "how many processes of a Procfile's other types run in the cluster",
    note: '`fnd fns scale` changes single counts. In YAML, it can be a map.',
    restarts: false,
    ignoredWhen: lacksProcessType,
  },
  stoppedMs: {
    name: 'stopped-at',
    type: integer(0, 9_999_999_999_999),
    defaultText: 'not stopped',
    help: 'when the function was stopped, in milliseconds since 1970',
    note: '`fnd stop` sets it. `--prune` keeps it, and `fnd export` omits it.',
    restarts: false,
    isAnnotationOnly: true,
  },
  releaseTimeoutS: {
    name: 'release-timeout',
    type: seconds(1, 86_400),
    default: 600,
    help: "time limit of a Procfile's release command, in seconds or with a unit",
    restarts: false,
    ignoredWhen: isNotService,
  },
} as const satisfies Section

function lacksProcessType(facts: FnFacts): Reason {
  const { counts = [] } = readSettings(processes, facts.annotations)
  const { commands = {} } = readSettings(service, facts.annotations)
  const types = facts.kind === 'image' ? Object.keys(commands) : facts.processTypes
  const [type] = [...counts].find(([one, count]) => count > 0 && !types.includes(one)) ?? []
  return isNotService(facts) || (type && `the Procfile has no type ${type}`)
}
