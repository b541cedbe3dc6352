/** Re-encrypts stored values, and commands that a rotation has overtaken, with the newest key. */

import { FndError } from '../base/errors.ts'
import type { TimerClock } from '../base/time/clock.ts'
import { nextTurn } from '../base/time/wait.ts'
import { ownerOfLogin } from '../model/objects.ts'
import { offsiteSecretsOwner } from '../model/offsite.ts'
import { webhookUrlOwner } from '../model/warnings/webhook.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { Outcome } from '../store/state/applied.ts'
import type { Command } from '../store/state/commands.ts'
import { ownerOfRedisPassword } from '../store/state/kinds/redis.ts'
import {
  isSealedBefore,
  type SealedValue,
  sealedTables,
} from '../store/state/kinds/secrets/sealed.ts'
import { mapSealed } from '../store/state/kinds/secrets/sealed-commands.ts'
import { ownerOfSecret } from '../store/state/kinds/secrets/secrets.ts'
import type { Reads, State } from '../store/state/state.ts'
import { accountKeyOwner, keyOwner } from '../tls/stored.ts'

/** Small enough to delay no heartbeat, and for one log entry: a value has up to 86 KiB. */
const pageLength = 64

export function ownerOf({ table, key }: SealedValue): string {
  const [first = '', second = '', third = '', fourth = ''] = key
  switch (table) {
    case 'secrets':
      return ownerOfSecret({ appId: first, fnId: second }, third)
    case 'release_secrets':
    case 'version_secrets':
      return ownerOfSecret({ appId: third, fnId: first }, fourth)
    case 'deploy_secrets':
    case 'rollout_secrets':
      return ownerOfSecret({ appId: second, fnId: third }, fourth)
    case 'registries':
      return ownerOfLogin({ appId: first, host: second })
    case 'redis_apps':
      return ownerOfRedisPassword(first)
    case 'certificates':
      return keyOwner(first)
    case 'acme_accounts':
      return accountKeyOwner(first)
    case 'webhook':
      return webhookUrlOwner
    case 'offsite':
      return offsiteSecretsOwner
  }
}

function describe(state: Reads, { table, key: [first = '', second = '', third] }: SealedValue) {
  const app = state.app(first)?.name
  switch (table) {
    case 'secrets':
      return `the secret ${third} of ${[app, state.fn(second)?.name].filter(Boolean).join('/')}`
    case 'rollout_secrets':
      return `a former secret of ${state.app(second)?.name}/${state.fn(first)?.name}`
    case 'version_secrets':
      return `a secret of v${second} of ${state.app(third ?? '')?.name}/${state.fn(first)?.name}`
    case 'release_secrets':
      return `a secret of a removed service of ${state.app(third ?? '')?.name}`
    case 'deploy_secrets':
      return `a secret of a removed service of ${state.app(second)?.name}`
    case 'registries':
      return `the credentials of ${app} for ${second}`
    case 'redis_apps':
      return `the Redis password of ${app}`
    case 'certificates':
      return `the key of the certificate ${first}`
    case 'acme_accounts':
      return `the ACME account at ${first}`
    case 'webhook':
      return 'the URL of the webhook'
    case 'offsite':
      return 'the credentials of the off-site backups'
  }
}

interface SealedStore<S extends Reads = Reads> {
  readonly clock: TimerClock
  readonly state: S
  readonly secrets: SecretBox
}

async function* sealedPages({ clock, state }: SealedStore, signal: AbortSignal) {
  for (const table of sealedTables) {
    for (let after: readonly string[] | undefined = []; after !== undefined;) {
      await nextTurn(clock)
      if (signal.aborted) throw new FndError('shutting-down')
      const page: SealedValue[] = state.sealedPage(table, after, pageLength)
      yield page
      after = page[pageLength - 1]?.key
    }
  }
}

/** How many of a few stored values the box decrypts. Undefined if there are none. */
export function countReadableSample(state: Reads, secrets: SecretBox): number | undefined {
  const sample = sealedTables.flatMap(table => state.sealedPage(table, [], pageLength))
  if (sample.length === 0) return undefined
  return sample.filter(value => secrets.open(value.sealed, ownerOf(value)) !== undefined).length
}

/** Counts the stored values that this node can decrypt, and those that it cannot. */
export async function surveySealed(store: SealedStore, signal: AbortSignal) {
  const { state, secrets } = store
  const found = { readable: 0, unreadable: 0, example: '' }
  for await (const page of sealedPages(store, signal)) {
    for (const value of page) {
      const isReadable = secrets.open(value.sealed, ownerOf(value)) !== undefined
      found[isReadable ? 'readable' : 'unreadable'] += 1
      if (!isReadable) found.example ||= describe(state, value)
    }
  }
  return found
}

/**
 * Finishes the rotation to `generation`, which this node has applied. One pass suffices, because no
 * value can be stored under an older key any more. Several nodes may do this at once.
 */
export async function resealAll(
  store: SealedStore<State>,
  generation: number,
  signal: AbortSignal,
): Promise<void> {
  const { state, secrets } = store
  const propose = async (command: Command) => {
    const outcome = await state.propose(command)
    if (!outcome.ok) throw new FndError(outcome.code)
  }
  for await (const page of sealedPages(store, signal)) {
    const values = page.flatMap(value => {
      if (!isSealedBefore(value.sealed, generation)) return []
      const sealed = secrets.reseal(value.sealed, ownerOf(value))
      return sealed === undefined ? [] : [{ ...value, sealed }]
    })
    if (values.length > 0) await propose({ type: 'secrets-key.reseal', generation, values })
  }
  await propose({ type: 'secrets-key.complete', generation })
}

/**
 * Proposes a command again if the key was rotated after its values were encrypted. `propose`
 * resolves when this node has applied the refusal, and so has the new key.
 */
export function proposeSealed(
  secrets: SecretBox,
  command: Command,
  propose: (command: Command) => Promise<Outcome>,
): Promise<Outcome> {
  // Other commands are spared the extra promise, which is measurable.
  if (mapSealed(command, ({ sealed }) => sealed) === undefined) return propose(command)
  return propose(command).then(outcome => {
    if (outcome.ok || outcome.code !== 'secrets-key-replaced') return outcome
    const reseal = (value: SealedValue) =>
      secrets.reseal(value.sealed, ownerOf(value)) ?? value.sealed
    return propose(mapSealed(command, reseal) ?? command)
  })
}
