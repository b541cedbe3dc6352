/**
 * The host names that a token for one app may use. fnd cannot know every name by which clients
 * reach it, so such a token gets no name that someone with wider rights has not chosen for it.
 */
import {
  appDomainsOf,
  defaultHostSetting,
  hostSetting,
  redirectWwwSetting,
  wildcardOf,
} from '../../model/routing/hosts.ts'
import type { Command } from '../../store/state/commands.ts'
import type { Reads } from '../../store/state/state.ts'

export interface NewHost {
  /** A host name or a wildcard. */
  readonly name: string
  readonly appId: string
  /** The token's host names. */
  readonly granted: readonly string[]
  /** The host name by which the request came. */
  readonly requested: string
  /** The domains of the app's default host names. */
  readonly domains: readonly string[]
}

/** An app that has a token counts even before its first deploy. */
export function ownDomainsOf(state: Reads, app: string, domain: string): string[] {
  const scopes = state.tokens().flatMap(token => token.app || [])
  return appDomainsOf(app, domain, [...state.appNames(), ...scopes])
}

/** Why the token may not give the name to its app; undefined if it may. */
export function whyHostNotGranted(state: Reads, host: NewHost): string | undefined {
  const { name, appId, granted, requested, domains } = host
  if (name === requested || name === wildcardOf(requested)) {
    return `the host ${name} would receive the requests for ${requested}, a name of this server`
  }
  const isAllowed = (one: string) =>
    granted.includes(one) ||
    domains.some(domain => one === `*.${domain}`) ||
    state.triggersAtHost(one).some(trigger => trigger.appId === appId)
  if (isAllowed(name) || isAllowed(wildcardOf(name))) return undefined
  return (
    `the app does not have the host ${name} yet. Deploy that name once with a token for all ` +
    `apps, or create the app's token with --host '${name}'`
  )
}

const hostKeys = [hostSetting, defaultHostSetting, redirectWwwSetting]

/**
 * Makes an update of one host annotation write all of them. Otherwise two concurrent updates, each
 * of them allowed, could together give the trigger a name that neither was checked for.
 */
export function withWholeHosts(state: Reads, command: Command): Command {
  if (command.type !== 'trigger.update') return command
  const { annotations = {} } = command.patch
  if (!hostKeys.some(key => key in annotations)) return command
  const old = state.trigger(command.id)?.annotations
  const checked = Object.fromEntries(hostKeys.map(key => [key, old?.[key] ?? '""']))
  return { ...command, patch: { ...command.patch, annotations: { ...checked, ...annotations } } }
}
