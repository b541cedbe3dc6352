/**
 * The cluster's nodes and its command version. A row holds a node's desired state; Raft's
 * configuration decides whether it is a member.
 */

import * as is from '../../../base/shape.ts'
import type { Node, NodeState } from '../../../model/objects.ts'
import type { Applied } from '../applied.ts'
import { conflict, done, type Rules } from '../kind.ts'
import { number, type Row, type Rows, type Tx, text } from '../rows.ts'
import { type Admission, countUse, isAdmission, isRevoked } from './join-tokens.ts'

type NodeCommand =
  /**
   * Updates the address and versions of a node whose uuid is known. A new node gets the next id,
   * and any node that had its peer address becomes `replaced`.
   */
  | ({ readonly type: 'node.join' } & NodeJoin)
  | {
      readonly type: 'node.update'
      readonly id: number
      readonly atMs: number
      readonly patch: NodePatch
    }
  /** Deletes the row. Its id is never reused. */
  | { readonly type: 'node.remove'; readonly id: number }
  /** Allows commands up to this version from now on. Never lowers the version. */
  | { readonly type: 'cluster.version'; readonly version: number }
  /** A no-op that tests whether all nodes understand a command of the next version. */
  | { readonly type: 'cluster.note'; readonly text: string }

export interface NodeJoin {
  /** Set only for a member that has no row yet, such as the cluster's first node. */
  readonly id?: number
  readonly uuid: string
  readonly name: string
  readonly peerAddress: string
  readonly apiUrl: string
  readonly version: string
  readonly commandVersion: number
  readonly atMs: number
  /** The join token that was presented. Set only from `joinTokensVersion` on. */
  readonly admission?: Admission | undefined
}

export interface NodePatch {
  readonly name?: string
  readonly peerAddress?: string
  readonly apiUrl?: string
  readonly version?: string
  readonly commandVersion?: number
  readonly state?: NodeState
}

const tables = `
CREATE TABLE IF NOT EXISTS nodes (
  id INTEGER PRIMARY KEY NOT NULL, uuid TEXT NOT NULL UNIQUE, name TEXT NOT NULL,
  peer_address TEXT NOT NULL, api_url TEXT NOT NULL, version TEXT NOT NULL,
  command_version INTEGER NOT NULL, state TEXT NOT NULL, joined_ms INTEGER NOT NULL
) STRICT;`

const announced = {
  name: is.text,
  peerAddress: is.text,
  apiUrl: is.text,
  version: is.text,
  commandVersion: is.positive,
}
const state = is.literal('active', 'draining', 'leaving', 'replaced')

const rules: Rules<NodeCommand> = {
  'node.join': {
    since: 3,
    shape: {
      ...announced,
      id: is.optional(is.positive),
      uuid: is.text,
      atMs: is.count,
      admission: is.optional(isAdmission),
    },
    apply: joinNode,
  },
  'node.update': {
    since: 3,
    shape: { id: is.positive, atMs: is.count, patch: is.partial({ ...announced, state }) },
    apply: (tx, { id, patch }) => updateNode(tx, id, patch),
  },
  'node.remove': {
    since: 3,
    shape: { id: is.positive },
    apply: (tx, { id }) => removeNode(tx, id),
  },
  'cluster.version': {
    since: 3,
    shape: { version: is.positive },
    apply(tx, { version }) {
      tx.run('UPDATE meta SET cluster_version = max(cluster_version, ?)', version)
      return done()
    },
  },
  // `versionNeeded` keeps this command one version ahead.
  'cluster.note': {
    since: Number.POSITIVE_INFINITY,
    shape: { text: is.text },
    apply: () => done(),
  },
}

const queries = (rows: Rows) => ({
  nodes: () => rows.all('SELECT * FROM nodes ORDER BY id').map(nodeFrom),
  node(id: number): Node | undefined {
    const row = rows.get('SELECT * FROM nodes WHERE id = ?', id)
    return row && nodeFrom(row)
  },
  /** A node without a row was removed if its id is below this. */
  nextNodeId: () => Number(rows.get('SELECT next_node_id FROM meta')?.next_node_id),
  /** Commands up to this version may be proposed: see `versionNeeded`. */
  clusterVersion: () => Number(rows.get('SELECT cluster_version FROM meta')?.cluster_version),
})

export const nodes = { tables, rules, queries }

function joinNode(tx: Tx, given: NodeJoin): Applied {
  const { admission } = given
  if (admission !== undefined && isRevoked(tx, admission)) return conflict('token-invalid')
  const known = tx.get('SELECT * FROM nodes WHERE uuid = ?', given.uuid)
  if (known !== undefined) {
    const { name, peerAddress, apiUrl, version, commandVersion } = given
    return putNode(tx, nodeFrom(known), { name, peerAddress, apiUrl, version, commandVersion })
  }
  const next = Number(tx.get('SELECT next_node_id FROM meta')?.next_node_id)
  const id = given.id ?? next
  if (tx.get('SELECT 1 FROM nodes WHERE id = ?', id) !== undefined) {
    return conflict('node-exists')
  }
  if (admission?.tokenId !== undefined) countUse(tx, admission.tokenId)
  const replaced = tx
    .all('SELECT * FROM nodes WHERE peer_address = ? ORDER BY id', given.peerAddress)
    .flatMap(row => putNode(tx, nodeFrom(row), { state: 'replaced' }).changes)
  tx.run('UPDATE meta SET next_node_id = ?', Math.max(next, id + 1))
  const node: Node = {
    id,
    uuid: given.uuid,
    name: given.name.toWellFormed(),
    peerAddress: given.peerAddress.toWellFormed(),
    apiUrl: given.apiUrl.toWellFormed(),
    version: given.version.toWellFormed(),
    commandVersion: given.commandVersion,
    state: 'active',
    joinedMs: given.atMs,
  }
  tx.run(
    `INSERT INTO nodes (id, uuid, name, peer_address, api_url, version, command_version, state,
       joined_ms) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)`,
    node.id,
    node.uuid,
    node.name,
    node.peerAddress,
    node.apiUrl,
    node.version,
    node.commandVersion,
    node.state,
    node.joinedMs,
  )
  const changes = [...replaced, { kind: 'node' as const, id, row: node }]
  return { outcome: { ok: true, object: node }, changes }
}

function updateNode(tx: Tx, id: number, patch: NodePatch): Applied {
  const row = tx.get('SELECT * FROM nodes WHERE id = ?', id)
  return row === undefined ? notFound : putNode(tx, nodeFrom(row), patch)
}

function removeNode(tx: Tx, id: number): Applied {
  if (tx.get('SELECT 1 FROM nodes WHERE id = ?', id) === undefined) return notFound
  tx.run('DELETE FROM nodes WHERE id = ?', id)
  return { outcome: { ok: true, object: null }, changes: [{ kind: 'node', id, row: null }] }
}

const notFound: Applied = conflict('node-not-found')

function putNode(tx: Tx, old: Node, patch: NodePatch): Applied {
  const node: Node = {
    ...old,
    name: patch.name?.toWellFormed() ?? old.name,
    peerAddress: patch.peerAddress?.toWellFormed() ?? old.peerAddress,
    apiUrl: patch.apiUrl?.toWellFormed() ?? old.apiUrl,
    version: patch.version?.toWellFormed() ?? old.version,
    commandVersion: patch.commandVersion ?? old.commandVersion,
    state: patch.state ?? old.state,
  }
  // Both have the same fields in the same order, so their JSON can be compared.
  if (JSON.stringify(node) === JSON.stringify(old)) {
    return { outcome: { ok: true, object: old }, changes: [] }
  }
  tx.run(
    `UPDATE nodes SET name = ?, peer_address = ?, api_url = ?, version = ?, command_version = ?,
       state = ? WHERE id = ?`,
    node.name,
    node.peerAddress,
    node.apiUrl,
    node.version,
    node.commandVersion,
    node.state,
    node.id,
  )
  return {
    outcome: { ok: true, object: node },
    changes: [{ kind: 'node', id: node.id, row: node }],
  }
}

function nodeFrom(row: Row): Node {
  return {
    id: number(row, 'id'),
    uuid: text(row, 'uuid'),
    name: text(row, 'name'),
    peerAddress: text(row, 'peer_address'),
    apiUrl: text(row, 'api_url'),
    version: text(row, 'version'),
    commandVersion: number(row, 'command_version'),
    // Only commands write it.
    state: text(row, 'state') as NodeState,
    joinedMs: number(row, 'joined_ms'),
  }
}
