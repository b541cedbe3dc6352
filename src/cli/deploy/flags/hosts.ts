/** The flags for host names. */

import { type Command, InvalidArgumentError } from 'commander'
import { type HostFields, hostField } from '../../../model/routing/hosts.ts'
import type { HostOptions } from '../types.ts'

export function addHostOptions<C extends Command>(command: C): C {
  return command
    .option('--host <name>', 'also serve at this host name or *.domain; repeatable', collectHosts)
    .option('--share-host', "allow --host to be a path under another app's host name")
    .option('--redirect-www', 'redirect www.<host> to the host, or the reverse for a www host')
}

function collectHosts(text: string, before: HostOptions['host']): readonly string[] {
  // An unset shell variable must not remove the host name of a site.
  if (text.trim() === '') {
    throw new InvalidArgumentError('Expected a host name. A deploy with --no-host removes them.')
  }
  return [...(before || []), text]
}

export function hostFieldsFrom({ host, shareHost, redirectWww }: HostOptions): HostFields {
  return {
    host: hostField(host === false ? [] : host),
    share_host: shareHost,
    redirect_www: redirectWww,
  }
}
