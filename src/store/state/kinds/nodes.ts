/**
 * The cluster's nodes and its command version. A row holds a node's desired state; Raft's
 * configuration decides whether it is a member.
 */

import * as is from '../../../base/shape.ts'
import { type Node, nodeShape } from '../../../model/objects.ts'
import type { Applied } from '../applied.ts'
import { columnsOf } from '../columns.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { conflict, done, rule } from '../kind.ts'
import { raiseClusterVersion } from '../migrate.ts'
import { clusterVersionOf, type Rows, type Tx } from '../rows.ts'
import { countUse, isAdmission, isRevoked } from './access/join-tokens.ts'

const announced = {
  name: is.text,
  peerAddress: is.text,
  apiUrl: is.text,
  version: is.text,
  commandVersion: is.positive,
}

export type NodeJoin = is.Fields<typeof joinShape>
const joinShape = {
  ...announced,
  /** Set only for a member that has no row yet, such as the cluster's first node. */
  id: is.optional(is.positive),
  uuid: is.text,
  atMs: is.count,
  /** The join token that was presented. Set only from `joinTokensVersion` on. */
  admission: is.optional(isAdmission),
}

export type NodePatch = is.Infer<typeof isPatch>
const isPatch = is.partial({ ...announced, state: nodeShape.state })

const tables = `
CREATE TABLE IF NOT EXISTS nodes (
  id INTEGER PRIMARY KEY NOT NULL, uuid TEXT NOT NULL UNIQUE, name TEXT NOT NULL,
  peer_address TEXT NOT NULL, api_url TEXT NOT NULL, version TEXT NOT NULL,
  command_version INTEGER NOT NULL, state TEXT NOT NULL, joined_ms INTEGER NOT NULL
) STRICT;`

const columns = columnsOf('nodes', nodeShape)
const updateRow = columns.updater(
  'name',
  'peerAddress',
  'apiUrl',
  'version',
  'commandVersion',
  'state',
)

const rules = {
  'node.join': rule(3, joinShape, joinNode),
  'node.update': rule(3, { id: is.positive, atMs: is.count, patch: isPatch }, (tx, { id, patch }) =>
    updateNode(tx, id, patch),
  ),
  // The id is never reused.
  'node.remove': rule(3, { id: is.positive }, (tx, { id }) => removeNode(tx, id)),
  // Allows commands up to this version from now on, and migrates the rows to it.
  'cluster.version': rule(3, { version: is.positive }, (tx, { version }) =>
    done(raiseClusterVersion(tx, version)),
  ),
  // Tests whether all nodes understand the next version: `versionNeeded` keeps it one ahead.
  'cluster.note': rule(Number.POSITIVE_INFINITY, { text: is.text }, () => done()),
}

const queries = (rows: Rows) => ({
  nodes: () => rows.all('SELECT * FROM nodes ORDER BY id').map(columns.read),
  node: (id: number) => columns.find(rows, id),
  /** A node without a row was removed if its id is below this. */
  nextNodeId: () => Number(rows.get('SELECT next_node_id FROM meta')?.next_node_id),
  /** Commands up to this version may be proposed: see `versionNeeded`. */
  clusterVersion: () => clusterVersionOf(rows),
})

const damage: DamagePolicies<typeof tables> = {
  nodes: { row: 'essential' },
}

export const nodes = { tables, damage, rules, queries }

/**
 * Updates the address and versions of a node whose uuid is known. A new node gets the next id, and
 * any node that had its peer address becomes `replaced`.
 */
function joinNode(tx: Tx, given: NodeJoin): Applied {
  const { admission } = given
  if (admission !== undefined && isRevoked(tx, admission)) return conflict('token-invalid')
  const known = tx.get('SELECT * FROM nodes WHERE uuid = ?', given.uuid)
  if (known !== undefined) {
    const { name, peerAddress, apiUrl, version, commandVersion } = given
    return putNode(tx, columns.read(known), { name, peerAddress, apiUrl, version, commandVersion })
  }
  const next = Number(tx.get('SELECT next_node_id FROM meta')?.next_node_id)
  const id = given.id ?? next
  if (tx.get('SELECT 1 FROM nodes WHERE id = ?', id) !== undefined) {
    return conflict('node-exists')
  }
  if (admission?.tokenId !== undefined) countUse(tx, admission.tokenId)
  const replaced = tx
    .all('SELECT * FROM nodes WHERE peer_address = ? ORDER BY id', given.peerAddress)
    .flatMap(row => putNode(tx, columns.read(row), { state: 'replaced' }).changes)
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
  columns.insert(tx, node)
  const changes = [...replaced, { kind: 'node' as const, id, row: node }]
  return { outcome: { ok: true, object: node }, changes }
}

function updateNode(tx: Tx, id: number, patch: NodePatch): Applied {
  const old = columns.find(tx, id)
  return old === undefined ? notFound : putNode(tx, old, patch)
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
  updateRow(tx, node)
  return {
    outcome: { ok: true, object: node },
    changes: [{ kind: 'node', id: node.id, row: node }],
  }
}
