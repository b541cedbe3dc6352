/** Tells a deploy which port a service's visitors reach, or why its settings keep them out. */

import type { PortChoice } from '../../exec/driver.ts'
import { publishedPortsOf } from '../../model/network/published-ports.ts'
import type { Fn } from '../../model/objects.ts'
import {
  httpPortOf,
  isHttpPortAlsoPrivate,
  refusesVisitors,
  tcpOnlySetting,
} from '../../model/services/visitors.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'

export interface Exposure {
  /** Whether the service has a trigger, or the deploy asks for one. */
  readonly isAddressed: boolean
  /** Whether the service responded in HTTP when it started; undefined if that is unknown. */
  readonly servesHttp: boolean | undefined
  readonly clusterVersion: number
}

export function visitorNotice(fn: Fn, exposure: Exposure): Notice | undefined {
  const reason = whyPrivate(fn, exposure)
  if (!reason) return undefined
  const isPublished = publishedPortsOf(fn).length > 0
  const state = isPublished ? 'is open only at its published ports' : 'stays private'
  return notice('service-stays-private', `${fn.name} ${state}, ${reason}`)
}

export function portNotice({ name }: Fn, { port, others }: PortChoice): Notice {
  const text = `${name} gets its requests on port ${port}, and not on ${others.join(' or ')}`
  return notice('port-chosen', `${text}; choose another with --port`)
}

function whyPrivate(fn: Fn, { isAddressed, servesHttp, clusterVersion }: Exposure): string | false {
  const port = httpPortOf(fn)
  if (refusesVisitors(fn, clusterVersion)) {
    const reason =
      port === undefined
        ? 'because it has any_port and no port; to serve visitors, name its HTTP port'
        : `because port ${port} is in tcp too, and it has the annotation ${tcpOnlySetting}; ` +
          'to serve visitors as well, remove that'
    return isAddressed && reason
  }
  if (isHttpPortAlsoPrivate(fn) && !isAddressed)
    return `because port ${port} is in tcp too; to serve visitors as well, give it a host or a path`
  if (port === undefined || servesHttp !== false) return false
  const outlook = isAddressed ? '; it may become public once it does' : ''
  return `because its port ${port} does not speak HTTP${outlook}`
}
