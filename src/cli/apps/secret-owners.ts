/** Finds whose secrets a command means. A service can have some before its first deploy. */
import { CliError } from '../../base/cli-error.ts'
import { nearNames } from '../../base/near.ts'
import type { SecretsInput, WirePendingSecret, WireSecret } from '../../wire/secrets.ts'
import { changeAndWait } from '../changes.ts'
import type { FndClient } from '../client.ts'
import { hasCode } from '../connection/server-errors.ts'
import {
  findApp,
  GroupNameError,
  listSecrets,
  type Owner,
  requireFn,
  requireOwnerApp,
} from '../objects.ts'
import type { Session } from '../session.ts'

export interface SecretOwner {
  list(): Promise<readonly WireSecret[]>
  /** Returns the secrets that it has afterwards. */
  update(body: SecretsInput): Promise<readonly WireSecret[]>
}

/**
 * `path` is an app or `app/name`. With `mayBeNew`, it is enough that the project in this directory
 * has it. Nothing is created before `update`.
 */
export async function requireSecretOwner(
  session: Session,
  path: string,
  { mayBeNew = false } = {},
): Promise<SecretOwner> {
  const { client } = session
  try {
    if (path.includes('/')) return stored(session, { fn_id: (await requireFn(client, path)).fn.id })
    const app = await requireOwnerApp(client, path)
    return stored(session, { app_id: app.id })
  } catch (error) {
    if (!(error instanceof CliError) || !hasCode(error, 'app-not-found', 'fn-not-found'))
      throw error
    return undeployedOwner(session, path, error, mayBeNew)
  }
}

function stored(session: Session, owner: Owner): SecretOwner {
  return {
    list: () => listSecrets(session.client, owner),
    update: async body => (await updateSecrets(session, owner, body)).items,
  }
}

function updateSecrets(session: Session, owner: Owner, body: SecretsInput) {
  return 'fn_id' in owner
    ? changeAndWait(session, 'PUT /fnd/v1/fns/:fn_id/secrets', { ...owner, body })
    : changeAndWait(session, 'PUT /fnd/v1/apps/:app_id/secrets', { ...owner, body })
}

export async function listPendingSecrets(
  client: FndClient,
  appId: string,
): Promise<readonly WirePendingSecret[]> {
  return (await client.request('GET /fnd/v1/apps/:app_id/pending-secrets', { app_id: appId })).items
}

async function undeployedOwner(
  session: Session,
  path: string,
  notFound: CliError,
  mayBeNew: boolean,
): Promise<SecretOwner> {
  const { client, terminal } = session
  const [appName = '', name] = path.split('/')
  const app = await findApp(client, appName)
  const pending = app === undefined ? [] : await listPendingSecrets(client, app.id)
  const own = pending.filter(one => one.function === name)
  if (own.length === 0) {
    if (!mayBeNew) throw notFound
    await requireInProject(path, app !== undefined, notFound)
  }
  return {
    list: async () => own.map(({ function: _, ...secret }) => secret),
    async update(body) {
      const { id } = app ?? (await client.request('POST /v2/apps', { body: { name: appName } }))
      if (app === undefined) terminal.note(`created app ${appName}`)
      if (name === undefined) return stored(session, { app_id: id }).update(body)
      const items = await updatePendingSecrets(client, id, name, body)
      if (items.length > 0) terminal.note(`${path} gets its secrets with its first deploy`)
      return items
    },
  }
}

export async function updatePendingSecrets(
  client: FndClient,
  appId: string,
  name: string,
  body: SecretsInput,
): Promise<readonly WireSecret[]> {
  const route = 'PUT /fnd/v1/apps/:app_id/pending-secrets/:name'
  return (await client.request(route, { app_id: appId, name, body })).items
}

/** Throws `notFound`, with a hint that fits, unless the project in this directory has the path. */
async function requireInProject(path: string, hasApp: boolean, notFound: CliError): Promise<void> {
  const [app = '', name] = path.split('/')
  const withHint = (hint: string) => notFound.with({ hint })
  const { namesInProject } = await import('../project/names.ts')
  let names: readonly string[] | undefined
  try {
    names = namesInProject('.', app, hasApp)
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    throw withHint(`${notFound.hint}; the project here cannot be read: ${error.message}`)
  }
  if (names !== undefined && (name === undefined || names.includes(name))) return
  if (notFound instanceof GroupNameError) throw notFound
  if (name === undefined || (hasApp && notFound.hint?.startsWith('did you mean'))) throw notFound
  if (names === undefined || names.length === 0) {
    const advice =
      'before a first deploy, set secrets in the directory of its app.yaml or Compose file, or on the app'
    throw withHint(`${notFound.hint}; ${advice}`)
  }
  const near = nearNames(name, names)
  throw new CliError(
    'not-found',
    `the project of ${app} has no service or function named ${name}`,
    {
      hint: near.length > 0 ? `did you mean ${near.join(' or ')}?` : `it has: ${names.join(', ')}`,
      cause: notFound,
    },
  )
}
