/** Every kind of row. Tables, commands and queries of the state are derived from this list. */

import type { DamagePolicy } from './damage-policy.ts'
import { deployRecords } from './deploys/records.ts'
import { versionSecrets } from './deploys/version-secrets.ts'
import type { CommandOf, Kind, Rule } from './kind.ts'
import { adminToken } from './kinds/access/admin-token.ts'
import { audit } from './kinds/access/audit.ts'
import { joinTokens } from './kinds/access/join-tokens.ts'
import { tokenCreators } from './kinds/access/token-creators.ts'
import { tokens } from './kinds/access/tokens.ts'
import { apps } from './kinds/apps.ts'
import { certificates } from './kinds/certificates.ts'
import { comparison } from './kinds/comparison.ts'
import { deletedFns } from './kinds/deleted-fns.ts'
import { deployLocks } from './kinds/deploy-locks.ts'
import { finishedServices } from './kinds/finished-services.ts'
import { fns } from './kinds/fns.ts'
import { lastBackup } from './kinds/last-backup.ts'
import { nodes } from './kinds/nodes.ts'
import { offsite } from './kinds/offsite.ts'
import { pause } from './kinds/pause.ts'
import { recoveries } from './kinds/recoveries.ts'
import { redis } from './kinds/redis.ts'
import { pendingFns } from './kinds/secrets/pending-fns.ts'
import { registries } from './kinds/secrets/registries.ts'
import { secrets } from './kinds/secrets/secrets.ts'
import { secretsKey } from './kinds/secrets/secrets-key.ts'
import { triggers } from './kinds/triggers.ts'
import { uploads } from './kinds/uploads.ts'
import { authors } from './kinds/versions/authors.ts'
import { rollouts } from './kinds/versions/rollouts.ts'
import { untriedVersions } from './kinds/versions/untried-versions.ts'
import { versions } from './kinds/versions/versions.ts'
import { volumes } from './kinds/volumes.ts'
import { wantedFiles } from './kinds/wanted-files.ts'
import { webhook } from './kinds/webhook.ts'
import { releases } from './releases/kind.ts'
import type { Rows } from './rows.ts'

const kinds = [
  apps,
  fns,
  deletedFns,
  triggers,
  versions,
  untriedVersions,
  secrets,
  pendingFns,
  registries,
  certificates,
  nodes,
  pause,
  recoveries,
  redis,
  tokens,
  audit,
  authors,
  uploads,
  deployLocks,
  adminToken,
  secretsKey,
  joinTokens,
  tokenCreators,
  comparison,
  lastBackup,
  rollouts,
  finishedServices,
  volumes,
  webhook,
  offsite,
  deployRecords,
  releases,
  versionSecrets,
  wantedFiles,
] as const satisfies readonly Kind[]

type AnyKind = (typeof kinds)[number]
type Intersection<T> = (T extends unknown ? (one: T) => void : never) extends (all: infer I) => void
  ? I
  : never

export type RowCommand = CommandOf<AnyKind['rules']>
export type Queries = Intersection<ReturnType<AnyKind['queries']>>

export const tablesSql = kinds.map(kind => kind.tables).join('\n')

const rules = new Map(kinds.flatMap((kind: Kind) => Object.entries(kind.rules)))

/** Undefined for a type of command that only a later fnd knows. */
export function ruleOf(type: string): Rule<RowCommand> | undefined {
  return rules.get(type) as Rule<RowCommand> | undefined
}

/** The table `meta` belongs to no kind. It is essential, like the structure of the file. */
export function damagePolicyOf(table = ''): DamagePolicy {
  const policies = kinds.map((kind: Kind) => kind.damage[table])
  return policies.find(one => one !== undefined) ?? { row: 'essential' }
}

export function queriesOf(rows: Rows): Queries {
  return Object.assign({}, ...kinds.map(kind => kind.queries(rows)))
}
