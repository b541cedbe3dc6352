/** Volumes. They are addressed by names, because they outlive their function and its app. */

import { t } from 'elysia'
import { syncEventKinds } from '../model/named-volumes/sync-report.ts'
import { snapshotReasons } from '../model/volumes/volume.ts'
import { idParameter, integer, listOf, oneOf, optional, recent, wireObject } from './fields.ts'
import { bytes, group, type Json, json, noBody } from './route.ts'

const snapshotSchema = () =>
  t.Object(
    {
      number: t.Number(),
      created_at: t.String({ description: 'RFC 3339, UTC.' }),
      reason: oneOf(snapshotReasons),
      bytes: t.Number(),
      copied_bytes: t.Number({ description: 'What it added to the snapshot before it.' }),
      pause_ms: t.Number({ description: 'For how long the app was frozen.' }),
      content_id: optional('A restore adds a snapshot with the same value as the restored one.'),
      is_frequent: recent(
        t.Boolean({ description: 'It followed a write, and most such are kept for an hour.' }),
      ),
    },
    { title: 'VolumeSnapshot', description: 'All files of a volume at one instant.' },
  )
export type WireVolumeSnapshot = Json<typeof snapshotSchema>

const fileList = () => ({
  count: t.Number(),
  paths: t.Array(t.String(), { description: 'The first few, relative to the named volume.' }),
})

const syncSchema = () =>
  t.Object(
    {
      conflicts: t.Object(fileList(), {
        description: "Files that the project and a service have changed. The service's stay.",
      }),
      overridden: t.Array(t.String(), {
        description:
          "The mounts, as `service:target`, that show the files of another service's version.",
      }),
      events: t.Array(
        t.Object({
          id: t.String(),
          kind: oneOf(syncEventKinds),
          saved_as: optional('For `set-aside`: the path of the volume that has the files.'),
          ...fileList(),
        }),
        {
          description:
            'The latest removals of files by the project, and files that were set aside.',
        },
      ),
    },
    { title: 'VolumeSync', description: "What became of the project's files in a named volume." },
  )

const volumeSchema = () =>
  t.Object(
    {
      function: t.String({
        description: '`app/function`. A shared volume keeps the name of the first.',
      }),
      node: t.Number(),
      node_name: t.String(),
      state: oneOf(['ready', 'moving', 'full', 'unavailable', 'unused', 'parked']),
      problem: optional('Why it is full or unavailable, or cannot leave a drained node.'),
      replica_group: optional('The group of a member that mounts it. A drain can park it.'),
      is_draining: t.Optional(
        t.Boolean({
          description: 'A member on a drained node is stopping, or waits for its turn.',
        }),
      ),
      bytes: t.Number(),
      bytes_max: t.Nullable(t.Number()),
      paths: t.Array(
        t.Object({
          path: t.String({ description: 'A path of `--volume`, or the name of a named volume.' }),
          bytes: t.Number(),
          mounted: t.Boolean(),
          sync: t.Optional(syncSchema()),
          mounts: t.Optional(
            t.Array(
              t.Object({
                function: t.String(),
                target: t.String(),
                read_only: t.Boolean(),
                subpath: optional('The part of the named volume that is mounted.'),
              }),
              { description: 'Present if the volume has named volumes.' },
            ),
          ),
        }),
      ),
      last_snapshot: t.Nullable(snapshotSchema()),
      seconds_at_risk: recent(
        t.Nullable(
          t.Number({
            description:
              'For how long writes may have gone without a snapshot. Null if its node does not say.',
          }),
        ),
      ),
      storage: t.Optional(
        t.Object(
          { id: t.String(), epoch: t.Number(), directories: t.Array(t.String()) },
          {
            description:
              'The home keeps these directories in `volumes/<id>/<epoch>/files`, under URL-encoded names.',
          },
        ),
      ),
    },
    { title: 'Volume', description: 'The directories that a function keeps.' },
  )
export type WireVolume = Json<typeof volumeSchema>

const params = t.Object({
  app: idParameter('Name of the app'),
  fn: idParameter('Name of the volume, or of a function that mounts it'),
})
const path = optional('A path as the app sees it, such as `data/app.db`')
const tarType = 'application/x-tar'

export const volumeRoutes = group({ tag: 'Functions', isReplicated: true })({
  'GET /fnd/v1/volumes': {
    summary: 'List volumes',
    description: 'Includes those that no function mounts any more.',
    note: 'A change that unmounts a volume says so in its response header `Fnd-Notices`, percent-encoded.',
    response: json(listOf(volumeSchema), 'The volumes, sorted by function'),
  },
  'PUT /fnd/v1/volumes/:app/:fn': {
    summary: 'Replace all files of a volume',
    description:
      'Takes a tar with a directory for each path, named by the URL-encoded path. A snapshot keeps the previous files.',
    note: '`fnd restore --app` and `fnd volumes rescue` use it.',
    params,
    query: t.Object({ names: optional('A JSON object with the path of each named volume') }),
    isRaw: true,
    rawBody: { type: tarType, schema: () => t.String({ format: 'binary' }) },
    response: noBody('Replaced'),
    errors: [404, 409, 507],
  },
  'DELETE /fnd/v1/volumes/:app/:fn': {
    summary: 'Delete a volume and its snapshots',
    description: 'It must not be mounted. Deleting only files in it restarts the function.',
    params,
    query: t.Object({ path: optional('Delete only this path; its last name may contain `*`') }),
    response: noBody('Deleted'),
    errors: [404, 409],
  },
  'GET /fnd/v1/volumes/:app/:fn/snapshots': {
    summary: 'List the snapshots of a volume',
    description: 'Old ones are thinned out.',
    params,
    response: json(listOf(snapshotSchema), 'The snapshots, oldest first'),
    errors: [404],
  },
  'POST /fnd/v1/volumes/:app/:fn/snapshots': {
    summary: 'Take a snapshot of a volume',
    description: 'Responds when a majority of the voters has it.',
    params,
    response: json(snapshotSchema, 'The snapshot'),
    errors: [404, 507],
  },
  'DELETE /fnd/v1/volumes/:app/:fn/snapshots/:number': {
    summary: 'Delete a snapshot of a volume',
    description: 'In a cluster of several nodes, the last snapshot cannot be deleted.',
    params: t.Object({ ...params.properties, number: idParameter('Number of the snapshot') }),
    response: noBody('Deleted'),
    errors: [400, 404, 409],
  },
  'POST /fnd/v1/volumes/:app/:fn/restore': {
    summary: 'Restore a snapshot of a volume',
    description: 'The present files are saved in a snapshot first.',
    params,
    body: wireObject(
      { snapshot: integer({ minimum: 1, description: 'Its number.' }) },
      'The snapshot.',
    ),
    response: noBody('Restored'),
    errors: [400, 404, 409],
  },
  'POST /fnd/v1/volumes/:app/:fn/acknowledge': {
    summary: 'Acknowledge the failovers of a volume',
    description: 'Ends the warning that they left writes behind. It deletes nothing.',
    params,
    response: noBody('Acknowledged'),
    errors: [404, 409],
  },
  'POST /fnd/v1/volumes/:app/:fn/replace': {
    summary: 'Give a member of a replica group an empty volume',
    description: 'Its node may be lost. Its snapshots stay, and its former files are set aside.',
    params,
    response: json(() => t.Object({ node: t.Number(), node_name: t.String() }), 'Its new home'),
    errors: [404, 409],
  },
  'POST /fnd/v1/volumes/:app/:fn/merge': {
    summary: 'Merge a volume into another of its app',
    description:
      'Moves its named volumes, and deletes its snapshots. Its services must be stopped.',
    params,
    body: wireObject(
      { into: t.String({ description: 'Its name, without the app.' }) },
      'The other volume.',
    ),
    response: noBody('Merged'),
    errors: [400, 404, 409, 507],
  },
  'POST /fnd/v1/volumes/:app/:fn/move': {
    summary: 'Move a volume to another node',
    description: 'Responds when that node serves it.',
    params,
    body: wireObject(
      {
        node: integer({ minimum: 1, description: 'The id of the node.' }),
        force: t.Optional(
          t.Boolean({
            description: 'Wait for no running command. If its node is lost, use the last snapshot.',
          }),
        ),
      },
      'The target.',
    ),
    response: json(
      () => t.Object({ from_snapshot: t.Boolean() }),
      'Whether later writes were given up',
    ),
    errors: [400, 404, 409],
  },
  'GET /fnd/v1/volumes/:app/:fn/files': {
    summary: 'Copy a file or directory out of a volume',
    description:
      'Reads from a new snapshot, unless one is named. If none fits, the app stops meanwhile.',
    note: 'Returns a tar.',
    params,
    query: t.Object({
      path,
      snapshot: optional('The number of a snapshot'),
      logs: optional('With true, the -wal and -journal files of a SQLite database follow it'),
    }),
    response: bytes(tarType, 'A tar with one entry at its top'),
    errors: [404, 507],
  },
  'PUT /fnd/v1/volumes/:app/:fn/files': {
    summary: 'Copy a file or directory into a volume',
    description:
      'Takes a tar with one entry at its top, or a SQLite database and its logs. The function is restarted. The data directory of a database server is replaced as a whole.',
    params,
    query: t.Object({ path, owners: optional('With true, the files keep the owners in the tar') }),
    isRaw: true,
    rawBody: { type: tarType, schema: () => t.String({ format: 'binary' }) },
    response: noBody('Copied'),
    errors: [404, 409, 507],
  },
})
