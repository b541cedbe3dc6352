/**
 * A version's own address: `@v7-<tag>` behind the app's name or the function's id. The tag cannot
 * be guessed, because an old version may have a fault that a later one closed.
 */
import { timingSafeEqual } from 'node:crypto'
import { FndError } from '../errors.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { FnRoute } from '../store/state/state.ts'

export type Signer = Pick<SecretBox, 'fingerprint'>

/** The version of the route that `name` asks for. Throws `FndError` where there is none. */
export type VersionAt = (route: FnRoute, name: string) => FnRoute

export function versionSuffix(signer: Signer, fnId: string, version: number): string {
  const mark = signer.fingerprint(`version ${fnId} ${version}`)
  return `@v${version}-${Buffer.from(mark, 'base64url').toString('hex', 0, 8)}`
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
    const right = Buffer.from(versionSuffix(signer, route.fn.id, version))
    const isRight = given.length === right.length && timingSafeEqual(given, right)
    const found = isRight ? find(route.fn.id, version) : undefined
    if (found === undefined) throw new FndError('fn-version-not-found')
    return found
  }
}
