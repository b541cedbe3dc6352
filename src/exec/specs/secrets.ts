/** Decrypts secrets when an instance starts, and registry credentials when an image is pulled. */
import { type ErrorCode, FndError, StartError } from '../../base/errors.ts'
import { type App, type Fn, ownerOfLogin } from '../../model/objects.ts'
import type { Store } from '../../store/replica.ts'
import type { SecretBox } from '../../store/secrets.ts'
import { ownerOfSecret, type Secret } from '../../store/state/kinds/secrets/secrets.ts'
import type { FnRoute, Reads } from '../../store/state/state.ts'
import type { AppCredentials } from '../docker/images/credentials.ts'
import type { FnSpec } from '../driver.ts'

/** The spec's variables together with its secrets. Throws `FndError`. */
export function envWithSecrets(spec: FnSpec, box: SecretBox): FnSpec['env'] {
  if (spec.secrets === undefined) return spec.env
  const values = spec.secrets.map(secret => {
    const owner = ownerOfSecret(secret, secret.name)
    const value = decrypt(box, secret.sealed, owner, 'secret-unreadable')
    if (value !== undefined) return [secret.name, value]
    const detail = `${secret.name} was encrypted with a different secrets.key; set it again`
    throw new FndError('secret-unreadable', { detail })
  })
  return { ...spec.env, ...Object.fromEntries(values) }
}

/** Whether config or a secret gives the function a Redis other than its app's. */
export function hasOwnRedisUrl(app: App, fn: Fn, secrets: readonly Secret[]): boolean {
  const isConfig = 'REDIS_URL' in app.config || 'REDIS_URL' in fn.config
  return isConfig || secrets.some(({ name }) => name === 'REDIS_URL')
}

/** Throws `FndError` if the key that encrypted the credentials is no longer available. */
export function credentialsOf(appId: string, store: Store, secrets: SecretBox): AppCredentials {
  return store.state.registries(appId).map(login => {
    const { host, username, sealed } = login
    const secret = decrypt(secrets, sealed, ownerOfLogin(login), 'credentials-unreadable')
    if (secret === undefined) {
      const detail = `those for ${host} were encrypted with a different secrets.key; set them again`
      throw new FndError('credentials-unreadable', { detail })
    }
    const { password, identityToken } = JSON.parse(secret)
    const fingerprint = secrets.fingerprint(JSON.stringify([host, username, secret]))
    return { host, username, password, identityToken, fingerprint }
  })
}

/** A key file that is damaged at run time fails only the instances and pulls that need it. */
function decrypt(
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

/** One variable as the function's instances get it. Undefined also if it cannot be decrypted. */
export function variableOf(
  state: Reads,
  box: SecretBox,
  { app, fn }: FnRoute,
  name: string,
): string | undefined {
  const secret = state.secretsFor(app.id, fn.id).findLast(one => one.name === name)
  if (secret === undefined) return fn.config[name] ?? app.config[name]
  try {
    return box.open(secret.sealed, ownerOfSecret(secret, name))
  } catch (cause) {
    // The start of an instance reports a damaged key file.
    if (!(cause instanceof StartError)) throw cause
    return undefined
  }
}
