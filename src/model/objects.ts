/**
 * Apps, functions, triggers and nodes as fnd stores them. Names are camelCase, with units last;
 * `api/objects/json.ts` maps them to the names in the API.
 */

/**
 * Annotation key → its value as compact JSON text. Text, because a number beyond 2^53 must come
 * back as it was sent.
 */
export type Annotations = Readonly<Record<string, string>>

export type Config = Readonly<Record<string, string>>

export interface App {
  readonly id: string
  readonly name: string
  readonly config: Config
  readonly annotations: Annotations
  /** `''` when unset. */
  readonly syslogUrl: string
  /** `''` when unset, otherwise one of Fn's GENERIC_* values. */
  readonly shape: string
  readonly createdMs: number
  readonly updatedMs: number
}

export interface Fn {
  readonly id: string
  readonly name: string
  readonly appId: string
  /** A Docker reference, or `bundle:sha256-<hex>` for code deployed without an image. */
  readonly image: string
  readonly memoryMb: number
  readonly timeoutS: number
  readonly idleTimeoutS: number
  readonly config: Config
  readonly annotations: Annotations
  readonly shape: string
  readonly createdMs: number
  readonly updatedMs: number
}

/** An app's credentials for one registry. */
export interface RegistryLogin {
  readonly appId: string
  /** The registry as image references name it: `docker.io`, `registry.example:5000`. */
  readonly host: string
  /** `''` with an identity token. */
  readonly username: string
  /** The secret, encrypted by `SecretBox`. Commands, rows and responses never hold plaintext. */
  readonly sealed: string
  readonly updatedMs: number
}

/** Returns the associated data that binds a login's encrypted secret to its app and registry. */
export function ownerOfLogin({ appId, host }: Pick<RegistryLogin, 'appId' | 'host'>): string {
  return JSON.stringify([appId, host])
}

export interface Trigger {
  readonly id: string
  readonly name: string
  readonly appId: string
  readonly fnId: string
  readonly type: 'http'
  /** Starts with `/`. */
  readonly source: string
  readonly annotations: Annotations
  readonly createdMs: number
  readonly updatedMs: number
}

/** A member of the cluster, as recorded in the replicated state. */
export interface Node {
  /** The Raft id. The cluster assigns ids in sequence and never reuses one. */
  readonly id: number
  /** Generated with the data directory, to distinguish a restarted node from a wiped one. */
  readonly uuid: string
  /** The display name; the host name by default. Need not be unique. */
  readonly name: string
  /** Where peers reach it, `host:port`. */
  readonly peerAddress: string
  /** The URL of its HTTP API. */
  readonly apiUrl: string
  /** The node's fnd version, and the newest command version that it understands. */
  readonly version: string
  readonly commandVersion: number
  /**
   * `draining`: accepts no new calls; demoted to learner if possible. `leaving`: being removed from
   * the Raft configuration, after which its row is deleted. `replaced`: another node joined with
   * its address, so it is removed as soon as another node can become a voter instead.
   */
  readonly state: NodeState
  readonly joinedMs: number
}

export type NodeState = 'active' | 'draining' | 'leaving' | 'replaced'

/** The maximum number of files in a bundle. */
export const bundleFilesMax = 20_000
/** The same for a service's bundle, which is stored file by file. */
export const treeFilesMax = 200_000

/** The id under which instances and load are counted: the function's, or one version's. */
export function routeId(route: { readonly fn: Fn; readonly id?: string }): string {
  return route.id ?? route.fn.id
}
