/** The retained versions of a function, and the traffic split between them. */

import { FndError } from '../../base/errors.ts'
import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { servicePolicyOf } from '../../exec/specs/service-policy.ts'
import { type Signer, versionSuffix } from '../../gateway/version-url.ts'
import { bundleSettings } from '../../model/images/stored-image.ts'
import type { Fn } from '../../model/objects.ts'
import { digestSetting, settingPrefix } from '../../model/settings/settings.ts'
import type { Command } from '../../store/state/commands.ts'
import { startSettingsOf } from '../../store/state/kinds/versions/start-settings.ts'
import {
  asVersion,
  currentOf,
  type Traffic,
  type Version,
} from '../../store/state/kinds/versions/versions.ts'
import type { WireVersion } from '../../wire/versions.ts'
import { type AdminDeps, publicBase, requireFn } from '../admin.ts'
import type { WantedFilesDeps } from '../deploy/wanted-files.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, shownPath, timeText } from '../objects/json.ts'
import {
  differingSecrets,
  olderImageWarning,
  secretNamesStepOf,
  secretsStepOf,
} from '../releases/version-switch.ts'

export type VersionDeps = AdminDeps &
  WantedFilesDeps & {
    readonly secrets: Signer
    readonly readBarrier: ReadBarrier
  }

export function versionsApi(deps: VersionDeps): RouteHandlers {
  const { state, clock, config, readBarrier } = deps
  const list = (fn: Fn, request: Request) => {
    const base = publicBase(config, request)
    return jsonResponse({
      items: state.versions(fn).map(one => versionToWire(deps, fn, one, base)),
    })
  }
  return {
    'GET /fnd/v1/fns/:fn_id/versions': ({ params, request }) =>
      list(requireFn(state, params.fn_id), request),
    'PUT /fnd/v1/fns/:fn_id/traffic': async ({ params, body, request }) => {
      await readBarrier.linearize()
      const fn = requireFn(state, params.fn_id)
      const shares = sharesFrom(body.shares, currentOf(state.versions(fn)).number)
      const atMs = clock.nowMs()
      const step = { type: 'fn.traffic', id: fn.id, atMs, shares } as const
      const whole = shares.find(({ percent }) => percent === 100)
      const secrets = whole && secretsStepOf(state, fn, whole.version, atMs)
      const files = whole ? deps.wantedFiles.planSwitch(fn, whole.version) : []
      const added = [...(secrets ? [secrets, secretNamesStepOf(fn, secrets)] : []), ...files]
      const command: Command =
        added.length > 0 ? { type: 'batch', commands: [step, ...added] } : step
      const adminRequest = deps.guard.adminRequestOf(request)
      const outcome = await adminRequest.propose(command)
      if (!outcome.ok) throw new FndError(outcome.code)
      if (files.length > 0) await deps.wantedFiles.waitForRollback(adminRequest, fn.appId)
      return list(requireFn(state, fn.id), request)
    },
  }
}

function sharesFrom(given: Readonly<Record<string, number>>, current: number): Traffic['shares'] {
  const invalid = (message: string) => new FndError('invalid-field', { field: 'shares', message })
  const shares = Object.entries(given).map(([key, percent]) => {
    if (!/^[1-9]\d{0,8}$/.test(key)) throw invalid('the keys of shares must be version numbers')
    if (!Number.isInteger(percent) || percent < 0) {
      throw invalid('shares must be whole percentages from 0 to 100')
    }
    return { version: Number(key), percent }
  })
  const sum = shares.reduce((total, { percent }) => total + percent, 0)
  if (sum > 100) throw invalid(`the shares add up to ${sum}%, which is more than 100%`)
  if (sum < 100 && Object.hasOwn(given, current)) {
    throw invalid(
      `v${current} is the current version: say which version gets the other ${100 - sum}%`,
    )
  }
  return shares
}

export function versionToWire(
  { state, secrets }: VersionDeps,
  fn: Fn,
  version: Version,
  base: string,
): WireVersion {
  const { image, memoryMb, timeoutS, idleTimeoutS, config } = version.content
  const origin = state.authorOf(fn.id, version.number)
  const suffix = versionSuffix(secrets, fn.id, version.number, version.createdMs)
  const [trigger] = state.triggers({ appId: fn.appId, fnId: fn.id }, { after: '', limit: 1 })
  const appName = state.app(fn.appId)?.name ?? ''
  const differing = [...differingSecrets(state, fn, version.number).keys()]
  const isOlder = version.number < state.currentVersion(fn).number
  const warning = isOlder && olderImageWarning(appName, fn, asVersion(fn, version))
  return {
    version: version.number,
    current: version.isCurrent,
    // An older release may have left a share to a version that cannot run.
    percent: servicePolicyOf(fn, 'instance').allowsCanaries
      ? version.percent
      : 100 * Number(version.isCurrent),
    previous: version.previous || null,
    image,
    memory: memoryMb,
    timeout: timeoutS,
    idle_timeout: idleTimeoutS,
    config,
    settings: settingsOf(fn, version),
    ...(differing.length > 0 && { differing_secrets: differing }),
    ...(warning && { warning }),
    url: trigger ? `${base}/t/${appName}${suffix}${shownPath(trigger)}` : null,
    invoke_url: `${base}/invoke/${fn.id}${suffix}`,
    created_at: timeText(version.createdMs),
    author: origin?.author ?? null,
    commit: origin?.commit || null,
  }
}

const codeSettings = [digestSetting, ...bundleSettings]

function settingsOf(fn: Fn, { content, startSettings }: Version): Record<string, string> {
  const annotations = { ...content.annotations, ...(startSettings ?? startSettingsOf(fn)) }
  const entries = Object.entries(annotations)
    .filter(([key]) => key.startsWith(settingPrefix) && !codeSettings.includes(key))
    .map(([key, text]) => [
      key.slice(settingPrefix.length),
      /^[{[]/.test(text) ? text : String(JSON.parse(text)),
    ])
  return Object.fromEntries(entries)
}
