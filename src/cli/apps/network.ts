/** The network settings of an app in `fnd apps`: the flag, and what is shown. */
import { InvalidArgumentError } from 'commander'
import {
  allowFromSetting,
  appNames,
  isolatedSetting,
  parseAppNames,
} from '../../model/app-network.ts'
import type { WireApp } from '../../wire/objects.ts'
import { joinValues } from '../flags/options.ts'

export function allowFromFlag(text: string, before: readonly string[] = []): readonly string[] {
  const names = parseAppNames(joinValues(text, before.join()))
  const error = appNames(names)
  if (error !== undefined) throw new InvalidArgumentError(`It ${error}.`)
  return names
}

export function networkOf({ annotations }: WireApp): { isolated: boolean; allow_from: string[] } {
  return {
    isolated: annotations?.[isolatedSetting] === true,
    allow_from: (annotations?.[allowFromSetting] ?? []) as string[],
  }
}

export function networkFields(app: WireApp): [string, string][] {
  const { isolated, allow_from: names } = networkOf(app)
  const fields: [string, string][] = [['isolated', isolated ? 'yes' : 'no']]
  return names.length === 0 ? fields : [...fields, ['allow from', names.join(', ')]]
}
