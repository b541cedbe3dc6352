/** Recognises the data directories of database servers by the names in them. Pure. */

export interface DatabaseKind {
  readonly name: string
  /** A directory that has an entry for each of these patterns is a data directory. */
  readonly markers: readonly RegExp[]
  /** A complete data directory also has an entry for each of these patterns. */
  readonly required: readonly RegExp[]
  /** Matches the relative paths of the files and directories that are only valid together. */
  readonly part: RegExp
}

/** The patterns of each list are separated by spaces. */
function defineKind(name: string, markers: string, required: string, parts: string): DatabaseKind {
  const split = (text: string): string[] => text.match(/\S+/g) ?? []
  const anyOf = (...patterns: string[]): RegExp => new RegExp(`^(?:${patterns.join('|')})$`)
  return {
    name,
    markers: split(markers).map(one => anyOf(one)),
    required: split(required).map(one => anyOf(one)),
    part: anyOf(...[markers, required, parts].flatMap(split)),
  }
}

const kinds: readonly DatabaseKind[] = [
  defineKind(
    'PostgreSQL',
    'PG_VERSION',
    'global base',
    'pg_(wal|xlog|xact|clog|multixact|subtrans|commit_ts|twophase|tblspc|replslot|logical)',
  ),
  // The write-ahead log may have a volume of its own.
  defineKind('PostgreSQL', 'archive_status [0-9A-F]{24}', '', ''),
  defineKind(
    'MySQL or MariaDB',
    'ibdata1|aria_log_control',
    'mysql([.]ibd)?',
    `ibdata[0-9]+ ib_logfile[0-9]+ #innodb_redo undo_?[0-9]+ [^/]+[.][0-9]{6,}
     [^/]+/[^/]+[.]ibd`,
  ),
  defineKind('MongoDB', 'WiredTiger', '.+[.]wt', 'WiredTiger[.]turtle journal'),
  defineKind('Redis', '[^/]+[.]aof[.]manifest', '[^/]+[.](base|incr)[.](aof|rdb)', ''),
  defineKind(
    'LevelDB or RocksDB',
    'MANIFEST-[0-9]{6,}',
    'CURRENT|marker[.]manifest[.].+',
    '[0-9]{6,}[.](log|ldb|sst|blob)',
  ),
  defineKind('Badger', 'KEYREGISTRY', 'MANIFEST', '[0-9]+[.](sst|vlog|mem)'),
  defineKind('etcd', 'snap wal', '', ''),
  defineKind('Elasticsearch or OpenSearch', 'node[.]lock _state', '', 'indices'),
  defineKind('ClickHouse', 'format_schemas', 'metadata data', 'store'),
  defineKind('InfluxDB', 'influxd[.]bolt', 'engine', ''),
  defineKind('Prometheus', 'chunks_head', 'wal', ''),
  defineKind(
    'RabbitMQ',
    'schema[.]DAT|node-type[.]txt',
    'msg_stores',
    'quorum coordination [^/]+[.]DC[DL]',
  ),
]

/** `names` are the entries of a directory, which may have lost some of the database's files. */
export function findKind(names: readonly string[]): DatabaseKind | undefined {
  return kinds.find(({ markers }) => hasAll(names, markers))
}

export function findCompleteKind(names: readonly string[]): DatabaseKind | undefined {
  const kind = findKind(names)
  return kind && hasAll(names, kind.required) ? kind : undefined
}

function hasAll(names: readonly string[], patterns: readonly RegExp[]): boolean {
  return patterns.every(pattern => names.some(name => pattern.test(name)))
}
