import { randomBytes } from 'node:crypto'
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { writePrivateFile } from '../../base/files/fsync.ts'
import { countOf } from '../../base/format.ts'
import { readContexts, writeContexts } from '../../config/client/contexts.ts'
import type { WireAccessToken, WireAdminRotation } from '../../wire/operations/access.ts'
import type { FndClient } from '../client.ts'
import { wholeSeconds } from '../flags/options.ts'
import { printable } from '../output/terminal-text.ts'
import type { CliCommand, Session } from '../session.ts'
import { tokensTable } from './tokens.ts'

/** `pending_nodes` is null if the rotation succeeded but its response was lost. */
type AdminRotation = Omit<WireAdminRotation, 'pending_nodes'> & {
  readonly pending_nodes: readonly number[] | null
}

const probes = 5
const probeEveryMs = 500

const afterLeak = `If the old token leaked, its holder may also have:
  - created a named token: fnd tokens revoke <name>
  - taken a backup, which has every secret and the secrets key: fnd rotate secrets-key,
    then change the secrets, invoke keys and Redis passwords
  - joined a node, which gets the cluster's CA key: see fnd nodes. Only a new cluster undoes that
  - deployed code or changed config
fnd audit --actor fnd:admin shows what was done with it.`

export function addRotate(program: CliCommand): void {
  const rotate = program
    .command('rotate')
    .description('replace the admin token or the secrets key, without downtime')
    .example('fnd rotate admin-token', 'after the admin token has leaked')
    .example('fnd rotate secrets-key', 'after a backup has leaked')
  rotate
    .command('admin-token')
    .description('replace the admin token on all nodes, revoke all join tokens, and print it')
    .option(
      '--grace <duration>',
      'how long the old token stays valid, up to 30d (default: not at all)',
      wholeSeconds,
    )
    .example('fnd rotate admin-token', 'the old token ends at once')
    .example('fnd rotate admin-token --grace 1h', 'give scripts time to move; never after a leak')
    .run(rotateAdminToken)
  rotate
    .command('secrets-key')
    .description('re-encrypt all secrets, credentials and certificate keys with a new key')
    .option('--force', 'give up values that the node cannot decrypt')
    .example('fnd rotate secrets-key', 'no instance restarts')
    .run(rotateSecretsKey)
}

async function rotateSecretsKey(session: Session, { force }: { force?: boolean }): Promise<void> {
  const done = await session.client.request('POST /fnd/v1/rotate/secrets-key', { body: { force } })
  await session.print(done, () => `re-encrypted ${countOf(done.values, 'value')} with a new key`)
  const { terminal } = session
  if (done.unreadable > 0) {
    terminal.note(`warning: gave up ${countOf(done.unreadable, 'value')}; set each again`)
  }
  for (const node of await nodeNames(session.client, done.pending_nodes)) {
    terminal.note(`warning: ${node} did not confirm; it keeps the old key until it catches up`)
  }
  if (!session.isJson) {
    terminal.note('Earlier backups stay readable. If one leaked, change the secrets themselves.')
  }
}

/** The token is made and saved here first, so that a lost response cannot lose it. */
async function rotateAdminToken(session: Session, { grace }: { grace?: number }): Promise<void> {
  const { client, terminal } = session
  if ((grace ?? 0) > 30 * 86_400) throw new CliError('usage', '--grace must be at most 30d')
  // Hex, because a token that begins with a dash could be taken for a flag.
  const token = randomBytes(32).toString('hex')
  const draft = await saveDraft(client.stateDir, token)
  const discardDraft = () => draft !== undefined && rmSync(draft, { force: true })
  const renewed = client.withToken(token)
  const sent = await send(client, token, grace)
  if ('failure' in sent && (sent.isRefused || !(await becomesValid(renewed)))) {
    if (!sent.isRefused) throw outcomeUnknown(sent.failure, draft)
    discardDraft()
    throw sent.failure
  }
  const done = 'failure' in sent ? { token, grace_ends_at: null, pending_nodes: null } : sent
  const tokens = await listTokens(session, renewed)
  await session.print({ ...done, tokens }, () => token)
  await updateContexts(session, token)
  discardDraft()
  if (done.pending_nodes === null) {
    terminal.note('warning: the response was lost, but the new token works; check fnd status')
  }
  for (const node of await nodeNames(renewed, done.pending_nodes ?? [])) {
    terminal.note(`warning: ${node} did not confirm; it accepts the old token until it catches up`)
  }
  if (!session.isJson) terminal.note(report(done, tokens))
}

/** The operator may have to stop these machines, and a name such as n3 need not match its id. */
async function nodeNames(client: FndClient, ids: readonly number[]): Promise<string[]> {
  if (ids.length === 0) return []
  const [listed] = await Promise.allSettled([client.request('GET /fnd/v1/nodes')])
  const nodes = listed.status === 'fulfilled' ? listed.value.items : []
  return ids.map(id => {
    const name = nodes.find(node => node.id === id)?.name
    return name === undefined ? `node ${id}` : `node ${id} (${printable(name)})`
  })
}

/** `isRefused`: the server said that nothing has changed. */
async function send(
  client: FndClient,
  token: string,
  grace: number | undefined,
): Promise<AdminRotation | { failure: CliError; isRefused: boolean }> {
  try {
    const response = await client.open('POST /fnd/v1/rotate/admin-token', {
      body: { token, grace_s: grace },
    })
    if (response.ok) return await response.json()
    const isRefused = response.status < 500 || response.status === 507
    return { failure: await client.failure(response), isRefused }
  } catch (cause) {
    if (!(cause instanceof CliError)) {
      return { failure: new CliError('failed', 'the response was cut off'), isRefused: false }
    }
    const { code } = Object(cause.cause)
    const wasNotSent = /^(ConnectionRefused|ECONNREFUSED|ENOTFOUND)$|CERT/.test(String(code))
    return { failure: cause, isRefused: wasNotSent || cause.reason === 'usage' }
  }
}

async function becomesValid(renewed: FndClient): Promise<boolean> {
  for (let probe = 0; probe < probes; probe++) {
    if (probe > 0) await Bun.sleep(probeEveryMs)
    try {
      // With --no-auth, any token gets a response.
      if ((await renewed.request('GET /fnd/v1/whoami')).name === 'fnd:admin') return true
    } catch (error) {
      if (!(error instanceof CliError)) throw error
    }
  }
  return false
}

function outcomeUnknown(cause: CliError, draft: string | undefined): CliError {
  const where = [draft, 'admin.token on every node'].filter(Boolean).join(', and in ')
  return new CliError(cause.reason, `${cause.message}; the rotation may still take effect`, {
    hint: `try again. If the old token is rejected, the new one is in ${where}`,
    cause,
  })
}

/** Undefined without a writable home directory, which must not stop a rotation. */
async function saveDraft(stateDir: string, token: string): Promise<string | undefined> {
  const path = join(stateDir, `new-admin-token-${Date.now()}`)
  try {
    mkdirSync(stateDir, { recursive: true, mode: 0o700 })
    await writePrivateFile(path, `${token}\n`)
    return path
  } catch (cause) {
    if (cause instanceof Error && 'syscall' in cause) return undefined
    throw cause
  }
}

/** Null after a failure, which must not hide the new token. */
async function listTokens({ terminal }: Session, client: FndClient) {
  try {
    return (await client.request('GET /fnd/v1/tokens')).items
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    terminal.note(`warning: cannot list the tokens (${error.message}); run fnd tokens list`)
    return null
  }
}

/** Contexts for other nodes of the cluster hold the same token. */
async function updateContexts({ client, host, terminal }: Session, token: string): Promise<void> {
  const old = client.adminToken
  try {
    const all = readContexts(host.env)
    const stale = all.contexts.filter(one => old !== undefined && one.token === old)
    if (stale.length === 0) return
    const contexts = all.contexts.map(one => (stale.includes(one) ? { ...one, token } : one))
    await writeContexts(host.env, { ...all, contexts })
    for (const { name } of stale) terminal.note(`updated the context ${name}`)
  } catch (error) {
    if (!(error instanceof CliError || (error instanceof Error && 'syscall' in error))) throw error
    terminal.note(`warning: cannot update your contexts (${error.message}); run fnd login`)
  }
}

function report(
  { grace_ends_at: end }: AdminRotation,
  tokens: readonly WireAccessToken[] | null,
): string {
  const grace = end === null ? '' : ` The old token keeps all its rights until ${end}.`
  const listed = tokens?.length ? `\n${tokensTable(tokens)}` : ' none'
  return [
    `Replaced the admin token, and revoked all join tokens.${grace}`,
    ...(tokens === null ? [] : [`Named tokens, which stay valid:${listed}`]),
    afterLeak,
  ].join('\n\n')
}
