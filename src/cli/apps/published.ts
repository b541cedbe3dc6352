/** The published ports of an app in `fnd apps`: the flag, and what is shown. */
import { InvalidArgumentError } from 'commander'
import {
  allowedPortsSetting,
  describePublished,
  portRanges,
} from '../../model/network/published-ports.ts'
import type { WireApp, WireFn } from '../../wire/objects.ts'
import { joinValues } from '../flags/options.ts'

export interface PublishedService {
  readonly service: string
  /** Such as `2222/tcp -> 22`. */
  readonly ports: readonly string[]
}

export function allowPortsFlag(text: string, before = ''): string {
  const joined = joinValues(text, before)
  const stored = joined === '' ? '' : portRanges.parse(joined)
  if (stored === undefined) throw new InvalidArgumentError(`It must be ${portRanges.range}.`)
  return stored
}

export function publishedOf(fns: readonly WireFn[]): PublishedService[] {
  return fns
    .map(({ name, annotations }) => ({ service: name, ports: describePublished(annotations) }))
    .filter(({ ports }) => ports.length > 0)
}

export function publishedFields(
  { annotations }: WireApp,
  services: readonly PublishedService[],
): [string, string][] {
  const fields = services.flatMap(({ service, ports }) =>
    ports.map((text): [string, string] => ['published', `${text} of ${service}`]),
  )
  const allowed = annotations?.[allowedPortsSetting]
  return allowed === undefined ? fields : [...fields, ['allow ports', String(allowed)]]
}
