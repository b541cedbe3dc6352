/** The settings that decide what a container reaches, within its app and outside. Pure. */

import { listOf } from '../container-setting-types.ts'
import type { Section } from '../setting.ts'
import { boolean } from '../setting-types.ts'
import { isNotImage } from './service.ts'

export const networks = {
  networks: {
    name: 'networks',
    since: 13,
    type: listOf('network', 'names of networks', name =>
      /^[\w.-]{1,255}$/.test(name) ? name : undefined,
    ),
    defaultText: 'every network of the app',
    help: 'put a container into this network of its app, and keep it from those that are only in others',
    note: 'In YAML, it is a list. A function without it is in every network. See [Networks](../topics/databases.md#networks).',
    restarts: true,
    ignoredWhen: isNotImage,
  },
  hasOutbound: {
    name: 'outbound',
    since: 13,
    type: boolean,
    default: true,
    help: 'let a container connect to the internet, the host and other apps',
    note: 'Without it, the container reaches only the services in its networks, and the Redis of its app.',
    restarts: true,
    ignoredWhen: isNotImage,
  },
} as const satisfies Section
