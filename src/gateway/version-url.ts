/**
 * The URL of one version: `@v7-<tag>` after the app's name or the function's id. The tag cannot be
 * guessed, because an old version may have a vulnerability that a later one fixed.
 */
import { timingSafeEqual } from 'node:crypto'
import { FndError } from '../base/errors.ts'
import type { SecretBox } from '../store/secrets.ts'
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

export function makeVersionAt(
  signer: Signer,
  find: (fnId: string, version: number) => FnRoute | undefined,
): VersionAt {
  return (route, name) => {
    const at = name.indexOf('@v')
    if (at < 0) return route
    const version = Number.parseInt(name.slice(at + 2), 10)
    const given = Buffer.from(name.slice(at))
    const found = find(route.fn.id, version)
    const expected = Buffer.from(versionSuffix(signer, route.fn.id, version, found?.versionMs ?? 0))
    const isValid = given.length === expected.length && timingSafeEqual(given, expected)
    if (!isValid || found === undefined) throw new FndError('fn-version-not-found')
    return found
  }
}
