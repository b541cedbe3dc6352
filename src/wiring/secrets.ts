/** Where sealed values are opened: secrets at the start of an instance, logins at a pull. */
import { type ErrorCode, FndError, StartError } from '../errors.ts'
import type { AppCredentials } from '../exec/docker/registry-auth.ts'
import type { Driver, FnSpec } from '../exec/driver.ts'
import type { Store } from '../store/replica.ts'
import type { SecretBox } from '../store/secrets.ts'
import { ownerOfSecret } from '../store/state/kinds/secrets.ts'
import { ownerOfLogin } from '../store/state/objects.ts'

/** The same driver, whose instances get their secrets. No other part sees them in clear. */
export function withSecrets(driver: Driver, box: SecretBox): Driver {
  return {
    name: driver.name,
    takes: image => driver.takes(image),
    prepare: spec => driver.prepare(spec),
    awaited: spec => driver.awaited?.(spec),
    start: async (spec, id, signal) => driver.start(unsealed(spec, box), id, signal),
    isolation: spec => driver.isolation(spec),
    [Symbol.asyncDispose]: () => driver[Symbol.asyncDispose](),
  }
}

function unsealed(spec: FnSpec, box: SecretBox): FnSpec {
  if (spec.secrets === undefined) return spec
  const values = spec.secrets.map(secret => {
    const owner = ownerOfSecret(secret, secret.name)
    const value = opened(box, secret.sealed, owner, 'secret-unreadable')
    if (value !== undefined) return [secret.name, value]
    const detail = `${secret.name} was sealed with another secrets.key; set it again`
    throw new FndError('secret-unreadable', { detail })
  })
  return { ...spec, env: { ...spec.env, ...Object.fromEntries(values) } }
}

/** Throws `FndError` when the key that sealed the logins is not there any more. */
export function credentialsOf(appId: string, store: Store, secrets: SecretBox): AppCredentials {
  return store.state.registries(appId).map(login => {
    const { host, username, sealed } = login
    const secret = opened(secrets, sealed, ownerOfLogin(login), 'credentials-unreadable')
    if (secret === undefined) {
      const detail = `those for ${host} were sealed with another secrets.key; set them again`
      throw new FndError('credentials-unreadable', { detail })
    }
    const { password, identityToken } = JSON.parse(secret)
    const fingerprint = secrets.fingerprint(JSON.stringify([host, username, secret]))
    return { host, username, password, identityToken, fingerprint }
  })
}

/** A key that was damaged while fnd runs fails the starts that need it. */
function opened(
  secrets: SecretBox,
  sealed: string,
  owner: string,
  code: ErrorCode,
): string | undefined {
  try {
    return secrets.open(sealed, owner)
  } catch (cause) {
    if (!(cause instanceof StartError)) throw cause
    throw new FndError(code, { detail: cause.message, cause })
  }
}
