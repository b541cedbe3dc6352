/** The states of services in the output of `fnd status` and `fnd fns`. The worst comes first. */
import { groupStatesOf, primariesText } from '../../model/services/group-states.ts'
import { isTrouble, serviceName } from '../../model/services/state.ts'
import type { WireService } from '../../wire/services.ts'
import { printable } from './terminal-text.ts'

type Field = readonly [string, string]

function stateText({ state, since, reason }: WireService): string {
  return `${state} since ${since.replace(/\.\d+/, '')}: ${reason}`
}

export function troubleLines(services: readonly WireService[]): string[] {
  const lines = services.filter(isTrouble).map(one => `${serviceName(one)} is ${stateText(one)}`)
  return lines.length === 0 ? [] : [...lines.map(line => printable(line)), '']
}

/** Counts each service once, by the worst state among its process types. */
export function serviceCountFields(services: readonly WireService[]): Field[] {
  const byFn = Map.groupBy(services, one => one.fn_id)
  const byState = Map.groupBy(byFn.values(), ([worst]) => worst?.state)
  const counts = Array.from(byState, ([state, { length }]) => `${length} ${state}`)
  return counts.length === 0 ? [] : [['services', counts.join(', ')]]
}

/** The services that should run a fixed number of several instances. */
export function instanceFields(services: readonly WireService[]): Field[] {
  return services
    .filter(({ type, wanted, state }) => type === 'web' && wanted > 1 && state === 'up')
    .map(one => ['spread', printable(`${one.function}: ${one.reason}`)])
}

export function groupFields(services: readonly WireService[]): Field[] {
  return groupStatesOf(services).map(({ path, members, missing, primaries }) => {
    const parts = [
      ...(primaries === undefined ? [] : [primariesText(primaries)]),
      `${members.length - missing.length} of ${members.length} up`,
      ...(missing.length === 0 ? [] : [`missing ${missing.join(', ')}`]),
    ]
    return ['group', `${path}: ${parts.join('; ')}`]
  })
}

export function stateFields(types: readonly WireService[]): Field[] {
  return types.map(one => ['state', `${one.type} is ${stateText(one)}`])
}

export function stateCell([worst]: readonly WireService[] = []): string {
  if (worst === undefined) return '-'
  return worst.type !== 'web' && isTrouble(worst) ? `${worst.state} (${worst.type})` : worst.state
}
