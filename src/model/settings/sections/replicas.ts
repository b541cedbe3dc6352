/** The settings of services that replicate their own data. Pure. */

import { serviceNameOf } from '../../services/names.ts'
import { type FnFacts, type Reason, readSettings, type Section } from '../setting.ts'
import { type SettingType, string } from '../setting-types.ts'
import { isNotService } from './service.ts'

export interface PrimaryCheck {
  readonly port: number
  readonly path: string
}

function parsePrimaryCheck(text: string): PrimaryCheck | undefined {
  const [, port, path] = /^:([1-9]\d{0,4})(\/[!-~]{0,200})$/.exec(text) ?? []
  return path !== undefined && Number(port) < 2 ** 16 ? { port: Number(port), path } : undefined
}

const portAndPath: SettingType<string, PrimaryCheck> = {
  ...string(
    'check',
    'a port and a path, as in :8008/primary',
    text => parsePrimaryCheck(text) !== undefined,
  ),
  read: parsePrimaryCheck,
}

export const replicas = {
  group: {
    name: 'replica-group',
    type: string(
      'name',
      'a host name in lower case and without dots, such as db',
      text => serviceNameOf(text) === text,
    ),
    help: 'keep the services with this group name on different nodes, and restart one at a time',
    note: 'See [Replica groups](../topics/replica-groups.md).',
    restarts: false,
    ignoredWhen: isNotService,
  },
  primaryCheck: {
    name: 'primary-check',
    type: portAndPath,
    help: "the group's name leads to the member that responds to this HTTP request with 200",
    note: 'See [Replica groups](../topics/replica-groups.md).',
    restarts: false,
    ignoredWhen: lacksGroup,
  },
} as const satisfies Section

function lacksGroup(facts: FnFacts): Reason {
  const { group } = readSettings(replicas, facts.annotations)
  return isNotService(facts) || (group === undefined && 'it needs replica-group')
}
