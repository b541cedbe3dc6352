/**
 * Apps, functions, triggers and nodes as fnd stores them. Names are camelCase, with units last;
 * `api/objects/json.ts` maps them to the names in the API. The order of a shape's fields reaches
 * the state hash, so it must not change.
 */
import * as is from '../base/shape.ts'

/**
 * Annotation key → its value as compact JSON text. Text, because a number beyond 2^53 must come
 * back as it was sent.
 */
export type Annotations = Readonly<Record<string, string>>

export type Config = Readonly<Record<string, string>>

export type App = is.Fields<typeof appShape>
export const appShape = {
  id: is.text,
  name: is.text,
  config: is.record(is.text),
  annotations: is.record(is.text),
  /** `''` when unset. */
  syslogUrl: is.text,
  /** `''` when unset, otherwise one of Fn's GENERIC_* values. */
  shape: is.text,
  createdMs: is.count,
  updatedMs: is.count,
}

export type Fn = is.Fields<typeof fnShape>
export const fnShape = {
  id: is.text,
  name: is.text,
  appId: is.text,
  /** A Docker reference, or `bundle:sha256-<hex>` for code deployed without an image. */
  image: is.text,
  memoryMb: is.count,
  timeoutS: is.count,
  idleTimeoutS: is.count,
  config: is.record(is.text),
  annotations: is.record(is.text),
  shape: is.text,
  createdMs: is.count,
  updatedMs: is.count,
}

/** An app's credentials for one registry. */
export type RegistryLogin = is.Fields<typeof loginShape>
export const loginShape = {
  appId: is.text,
  /** The registry as image references name it: `docker.io`, `registry.example:5000`. */
  host: is.text,
  /** `''` with an identity token. */
  username: is.text,
  /** The secret, encrypted by `SecretBox`. Commands, rows and responses never hold plaintext. */
  sealed: is.text,
  updatedMs: is.count,
}

/** Returns the associated data that binds a login's encrypted secret to its app and registry. */
export function ownerOfLogin({ appId, host }: Pick<RegistryLogin, 'appId' | 'host'>): string {
  return JSON.stringify([appId, host])
}

export type Trigger = is.Fields<typeof triggerShape>
export const triggerShape = {
  id: is.text,
  name: is.text,
  appId: is.text,
  fnId: is.text,
  type: is.literal('http'),
  /** Starts with `/`. */
  source: is.text,
  annotations: is.record(is.text),
  createdMs: is.count,
  updatedMs: is.count,
}

/** A member of the cluster, as recorded in the replicated state. */
export type Node = is.Fields<typeof nodeShape>
export const nodeShape = {
  /** The Raft id. The cluster assigns ids in sequence and never reuses one. */
  id: is.positive,
  /** Generated with the data directory, to distinguish a restarted node from a wiped one. */
  uuid: is.text,
  /** The display name; the host name by default. Need not be unique. */
  name: is.text,
  /** The `host:port` at which peers reach the node. */
  peerAddress: is.text,
  /** The URL of the node's HTTP API. */
  apiUrl: is.text,
  /** The node's fnd version, and the newest command version that it understands. */
  version: is.text,
  commandVersion: is.positive,
  /**
   * `draining`: accepts no new calls; demoted to learner if possible. `leaving`: being removed from
   * the Raft configuration, after which its row is deleted. `replaced`: another node joined with
   * its address, so it is removed as soon as another node can become a voter instead.
   */
  state: is.literal('active', 'draining', 'leaving', 'replaced'),
  joinedMs: is.count,
}

export type NodeState = Node['state']

/** The maximum number of files in a bundle. */
export const bundleFilesMax = 20_000
/** The maximum number of files in a service's bundle, which is stored file by file. */
export const treeFilesMax = 200_000

/** The id under which instances and load are counted: the function's, or one version's. */
export function routeId(route: { readonly fn: Fn; readonly id?: string }): string {
  return route.id ?? route.fn.id
}
