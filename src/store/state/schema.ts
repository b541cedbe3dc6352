/** Creates the state's tables, and migrates those of earlier versions. */
import type { Database } from 'bun:sqlite'
import { StartError } from '../../base/errors.ts'
import type { ConfState } from '../../raft/core/types.ts'
import { firstClusterVersion } from './codec.ts'
import { tablesSql } from './kinds.ts'

/**
 * A new table does not raise this: older nodes refuse snapshots of a later schema, and the table
 * stays empty until the cluster version allows its commands.
 */
export const schemaVersion = 3

/** A new cluster has its first node as the only voter. */
export const firstConfState: ConfState = {
  voters: [1],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
}

const clusterColumns = `
ALTER TABLE meta ADD COLUMN conf_state TEXT NOT NULL DEFAULT '${encodeConfState(firstConfState)}';
ALTER TABLE meta ADD COLUMN next_node_id INTEGER NOT NULL DEFAULT 1;
ALTER TABLE meta ADD COLUMN cluster_version INTEGER NOT NULL DEFAULT ${firstClusterVersion};`

const meta = `
CREATE TABLE meta (
  id INTEGER PRIMARY KEY CHECK (id = 1), applied_index INTEGER NOT NULL,
  applied_term INTEGER NOT NULL, state_hash BLOB NOT NULL
) STRICT;
INSERT INTO meta VALUES (1, 0, 0, zeroblob(32));`

/** Creates or migrates the tables. Throws `StartError` if they are from a later version. */
export function prepareSchema(db: Database, path: string): void {
  const row = db.query<{ user_version: number }, []>('PRAGMA user_version').get()
  const found = row?.user_version ?? 0
  if (found > schemaVersion) {
    throw new StartError(
      `${path} has schema ${found}, this fnd knows ${schemaVersion}. The data directory was ` +
        'used by a newer fnd: start that version or a later one.',
    )
  }
  db.transaction(() => {
    db.run(tablesSql)
    if (found === 0) db.run(meta)
    if (found < schemaVersion) db.run(`${clusterColumns} PRAGMA user_version = ${schemaVersion};`)
  })()
}

/** The same text on every node for the same configuration. */
export function encodeConfState(state: ConfState): string {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = state
  return JSON.stringify({ voters, votersOutgoing, learners, learnersNext, autoLeave })
}

export function decodeConfState(text: string): ConfState {
  return JSON.parse(text)
}
