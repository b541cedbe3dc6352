/**
 * The URL of one version: `@v7-<tag>` after the app's name or the function's id. The tag cannot be
 * guessed, because an old version may have a vulnerability that a later one fixed.
 */
import { timingSafeEqual } from 'node:crypto'
import { FndError, ignoreOperational } from '../base/errors.ts'
import type { Specs } from '../exec/specs/specs.ts'
import { requiresCredential } from '../model/settings/settings.ts'
import type { SecretBox } from '../store/secrets.ts'
import { type VersionRoutes, versionRouteId } from '../store/state/routing/version-routes.ts'
import type { FnRoute } from '../store/state/state.ts'

export type Signer = Pick<SecretBox, 'fingerprint'>

/** Returns the version that `name` selects. Throws `FndError` if it does not exist. */
export type VersionAt = (route: FnRoute, name: string) => FnRoute

export function versionSuffix(
  signer: Signer,
  fnId: string,
  version: number,
  createdMs: number,
): string {
  const mac = signer.fingerprint(`version ${fnId} ${version}`, createdMs)
  return `@v${version}-${Buffer.from(mac, 'base64url').toString('hex', 0, 8)}`
}

export function withoutVersion(name: string): string {
  const at = name.indexOf('@v')
  return at < 0 ? name : name.slice(0, at)
}

type Code = Pick<Specs, 'isLocal' | 'fetch' | 'hasDroppedRule'>

export function makeVersionAt(
  signer: Signer,
  versions: Pick<VersionRoutes, 'byId' | 'numberOf'>,
  code: Code,
): VersionAt {
  return (route, name) => {
    const at = name.indexOf('@v')
    if (at < 0) return route
    const version = Number.parseInt(name.slice(at + 2), 10)
    const given = Buffer.from(name.slice(at))
    const found = versions.byId(versionRouteId(route.fn.id, version))
    const expected = Buffer.from(versionSuffix(signer, route.fn.id, version, found?.versionMs ?? 0))
    const isValid = given.length === expected.length && timingSafeEqual(given, expected)
    if (!isValid || found === undefined) throw new FndError('fn-version-not-found')
    if (!requiresCredential(found.app.annotations, found.fn.annotations))
      checkMayBePublic(code, found, version < (versions.numberOf(route) ?? Infinity))
    return found
  }
}

/**
 * A function may have been opened after it had code that must stay private. The code of a new
 * canary may not have arrived here yet, but its deploy has been checked.
 */
function checkMayBePublic(code: Code, version: FnRoute, isEarlier: boolean): void {
  if (code.hasDroppedRule(version)) {
    const message = 'That version has files that an access rule protects, so it cannot be public'
    throw new FndError('fn-version-not-found', { message })
  }
  if (!isEarlier || code.isLocal(version)) return
  code.fetch(version).catch(ignoreOperational)
  throw new FndError('bundle-unreachable', { message: 'This node is still fetching that version' })
}
