/** Finds out what a server supports, so that the client refuses what an old one cannot run. */

import { readFileSync } from 'node:fs'
import type { BundleContent, BundleFile } from '../../../bundler/bundle.ts'
import type { CodeOptions } from '../../../bundler/content.ts'
import type { Platform } from '../../../bundler/native/binary.ts'
import type { DeclaredSchedule } from '../../../bundler/schedules.ts'
import { functionsOnNodeSince } from '../../../model/manifests/on-node.ts'
import { scheduledCommandsSince } from '../../../model/schedules/schedule.ts'
import { functionSettings } from '../../../model/settings/function-settings.ts'
import {
  bundleFeatures,
  isOwnScript,
  staticSites,
  webServices,
} from '../../../store/bundles/features.ts'
import type { BodyOf } from '../../../wire/client.ts'
import type { FndClient } from '../../client.ts'
import { tooOldError } from '../../provenance.ts'

/** The command version of servers that have no `/fnd/v1/deploys`. */
const oldestServerVersion = 3
/** The command version of the first servers that apply `_headers` and `_redirects`. */
const siteRulesVersion = 8
/** The command version of the first servers that close the paths that those files protect. */
const closedPathsVersion = 9
/** The command version of the first servers that take every deploy as a project. */
const singleProjectsVersion = 10

export function checkOldestServerRuns(
  url: string,
  content: BundleContent | undefined,
  { host, source, percent }: BodyOf<'POST /fnd/v1/deploys'>,
): void {
  const unsupported = new Set([
    ...(percent === undefined ? [] : ['function versions']),
    ...(host === undefined ? [] : ['host names']),
    ...(/(?:^|\/)[*:]/.test(source ?? '') ? ['path patterns'] : []),
    ...(content === undefined ? [] : newerFeaturesOf(content)),
  ])
  if (unsupported.size === 0) return
  throw tooOldError(url, `for ${[...unsupported].join(', ')}`)
}

function newerFeaturesOf({ manifest, files, links = [] }: BundleContent): string[] {
  const scripts = new Map(
    files.filter(({ path }) => isOwnScript(path)).map(file => [file.path, textOf(file)]),
  )
  return bundleFeatures({ manifest, scripts, hasLinks: links.length > 0 })
    .filter(({ since }) => since > oldestServerVersion)
    .map(({ name }) => name)
}

function textOf({ content }: BundleFile): string {
  if ('file' in content) return readFileSync(content.file, 'utf8')
  return new TextDecoder().decode(content)
}

/** An older server does not say more than that it runs on Linux. */
export async function platformsOf(client: FndClient): Promise<readonly Platform[]> {
  const response = await client.open('GET /fnd/v1/platforms')
  return response.ok ? (await response.json()).items : [{ os: 'linux' }]
}

/** Adds the questions that the bundler asks about the server. */
export function withServerChecks<T extends CodeOptions>(client: FndClient, options: T): T {
  return {
    ...options,
    hasServices: () => hasCommandVersion(client, webServices.since),
    hasSites: () => hasCommandVersion(client, staticSites.since),
    hasFunctionsOnNode: () => reachesCommandVersion(client, functionsOnNodeSince),
    hasSiteRules: () => hasCommandVersion(client, siteRulesVersion),
    closesSitePaths: () => hasCommandVersion(client, closedPathsVersion),
    platforms: () => platformsOf(client),
  }
}

/** Older servers would ignore `is_single` and `try_node`, and any node may get the request. */
export function takesSingleProjects(client: FndClient): Promise<boolean> {
  return reachesCommandVersion(client, singleProjectsVersion)
}

/** Like `hasCommandVersion`, but sends no request if the last response has shown the version. */
export async function reachesCommandVersion(client: FndClient, version: number): Promise<boolean> {
  if (client.clusterVersion >= version) return true
  // A new cluster raises its version only a moment after its start.
  return client.clusterVersion > 0 && hasCommandVersion(client, version)
}

/** Older servers run images only as functions. */
export function hasImageServices(client: FndClient): Promise<boolean> {
  return hasCommandVersion(client, functionSettings.service.commands.since)
}

/** Command version 6 introduced the field `platform` of a schedule. */
export function adoptsSchedules(
  client: FndClient,
  declared: readonly DeclaredSchedule[],
): Promise<boolean> {
  const hasCommand = declared.some(({ fields }) => fields.command !== undefined)
  return hasCommandVersion(client, hasCommand ? scheduledCommandsSince : 6)
}

export async function hasCommandVersion(client: FndClient, version: number): Promise<boolean> {
  return (await commonCommandVersion(client)) >= version
}

/** The newest command version that all nodes understand. */
export async function commonCommandVersion(client: FndClient): Promise<number> {
  const { items } = await client.request('GET /fnd/v1/nodes')
  return Math.min(...items.map(node => node.command_version))
}
