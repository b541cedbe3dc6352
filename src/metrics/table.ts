/**
 * The table of metrics. A `Series` gives the samples of one of them, and `npm run docs` writes
 * docs/reference/metrics.md from it.
 */
// biome-ignore-all lint/style/noExcessiveLinesPerFile: one table describes every metric

import { joinSections, type RowName } from '../base/sections.ts'

export interface MetricRow {
  readonly type: 'counter' | 'gauge' | 'histogram'
  /** The text of `# HELP`. */
  readonly help: string
  readonly labels?: readonly string[]
  /** More detail, for the reference page only. */
  readonly note?: string
}

type Section = Readonly<Record<string, MetricRow>>

const fn = {
  fn_api_request_count: { type: 'counter', help: 'Requests by route', labels: ['method', 'path'] },
  fn_api_response_count: {
    type: 'counter',
    help: 'Responses by route, status and blame (user or service)',
    labels: ['method', 'path', 'status', 'blame'],
  },
  fn_api_latency: {
    type: 'histogram',
    help: 'Milliseconds from a request to its response',
    labels: ['method', 'path', 'status', 'blame'],
  },
  fn_calls: { type: 'counter', help: 'Calls received', labels: ['app_id', 'fn_id'] },
  fn_queued: { type: 'gauge', help: 'Calls waiting for a slot', labels: ['app_id', 'fn_id'] },
  fn_running: { type: 'gauge', help: 'Calls running', labels: ['app_id', 'fn_id'] },
  fn_completed: {
    type: 'counter',
    help: 'Calls that the function responded to',
    labels: ['app_id', 'fn_id'],
  },
  fn_canceled: {
    type: 'counter',
    help: 'Calls whose caller disconnected',
    labels: ['app_id', 'fn_id'],
  },
  fn_errors: { type: 'counter', help: 'Calls that failed', labels: ['app_id', 'fn_id'] },
  fn_timeouts: { type: 'counter', help: 'Calls that timed out', labels: ['app_id', 'fn_id'] },
  fn_server_busy: {
    type: 'counter',
    help: 'Calls rejected because no slot was free',
    labels: ['app_id', 'fn_id'],
  },
  fn_container_wait_total: {
    type: 'gauge',
    help: 'Instances in state wait',
    labels: ['app_id', 'fn_id', 'image_name'],
  },
  fn_container_start_total: {
    type: 'gauge',
    help: 'Instances in state start',
    labels: ['app_id', 'fn_id', 'image_name'],
  },
  fn_container_idle_total: {
    type: 'gauge',
    help: 'Instances in state idle',
    labels: ['app_id', 'fn_id', 'image_name'],
  },
  fn_container_paused_total: {
    type: 'gauge',
    help: 'Instances in state paused',
    labels: ['app_id', 'fn_id', 'image_name'],
  },
  fn_container_busy_total: {
    type: 'gauge',
    help: 'Instances in state busy',
    labels: ['app_id', 'fn_id', 'image_name'],
  },
  fn_container_evictions: {
    type: 'counter',
    help: 'Idle instances evicted to free memory for others',
    labels: ['container_state'],
  },
  fn_util_mem_used: { type: 'gauge', help: 'Bytes reserved by instances' },
  fn_util_mem_avail: { type: 'gauge', help: 'Bytes left for instances' },
} satisfies Section

const calls = {
  fnd_call_wait_seconds: {
    type: 'histogram',
    help: 'Time from arrival to a slot',
    labels: ['app', 'fn'],
    note: 'See [the wait of a call](../internals/clusters.md#the-wait-of-a-call).',
  },
  fnd_call_start_seconds: {
    type: 'histogram',
    help: 'Time that calls waited for a cold start',
    labels: ['app', 'fn'],
  },
  fnd_call_run_seconds: {
    type: 'histogram',
    help: 'Time from getting a slot to the end of the response',
    labels: ['app', 'fn'],
  },
  fnd_call_errors_total: {
    type: 'counter',
    help: "Calls that failed, including those with the function's own 5xx status",
    labels: ['app', 'fn'],
    note: 'It counts what [the history](../topics/monitoring.md#the-history) counts as errors. Unlike `fn_errors`, that includes timeouts and overload.',
  },
  fnd_rate_limited_total: {
    type: 'counter',
    help: "Calls that a function's rate limit refused",
    labels: ['app', 'fn'],
  },
  fnd_app_memory_bytes: {
    type: 'gauge',
    help: 'Memory that an app with a quota holds on this node',
    labels: ['app'],
    note: 'It covers up to 250 apps with a [memory quota](../topics/resources.md#memory-quotas).',
  },
  fnd_app_memory_quota_bytes: {
    type: 'gauge',
    help: 'Memory quota of an app that holds memory here',
    labels: ['app'],
    note: 'It covers up to 250 apps with a [memory quota](../topics/resources.md#memory-quotas).',
  },
  fnd_queue_waiting: { type: 'gauge', help: 'Calls waiting for a slot' },
  fnd_calls_moved: {
    type: 'counter',
    help: 'Waiting calls moved to another node',
    labels: ['app_id', 'fn_id'],
    note: '`promtool check metrics` reports that the suffix `_total` is missing; the name stays for compatibility.',
  },
  fnd_lb_calls_total: {
    type: 'counter',
    help: 'Calls received by this node, by where they ran and why',
    labels: ['where', 'why'],
    note: '`where` is `here` or `other`.',
  },
  fnd_lb_served_total: { type: 'counter', help: 'Calls that other nodes forwarded to this one' },
  fnd_lb_refused_total: {
    type: 'counter',
    help: 'Attempts to place a call that a node refused',
    note: 'It includes those that were lost before the call started.',
  },
  fnd_lb_moved_total: { type: 'counter', help: 'Waiting calls moved to another node' },
  fnd_lb_way_seconds_total: {
    type: 'counter',
    help: 'Time that calls spent in transit between nodes',
  },
  fnd_pool_instances: { type: 'gauge', help: 'Instances by state', labels: ['state'] },
  fnd_pool_memory_bytes: { type: 'gauge', help: 'Bytes that instances may use' },
  fnd_pool_spare_workers: { type: 'gauge', help: 'Spare runtimes ready for a bundle' },
  fnd_pool_starts_total: { type: 'counter', help: 'Instances started' },
  fnd_pool_start_failures_total: { type: 'counter', help: 'Instances that failed to start' },
  fnd_scale_nodes_wanted: {
    type: 'gauge',
    help: 'Recommended number of nodes',
    note: 'Only the leader reports this [hint](../topics/api.md#the-scaling-hint), and updates it every 10 s.',
  },
  fnd_scale_nodes_to_add: {
    type: 'gauge',
    help: 'Nodes to add; if negative, nodes that can be removed',
    labels: ['reason'],
    note: 'Only the leader reports this [hint](../topics/api.md#the-scaling-hint), and updates it every 10 s.',
  },
  fnd_images: { type: 'gauge', help: 'Images that fnd pulled and keeps' },
  fnd_images_bytes: { type: 'gauge', help: 'Total size of the pulled images' },
  fnd_images_removed_total: { type: 'counter', help: 'Images removed to free space' },
  fnd_image_pulls_total: { type: 'counter', help: 'Image pulls started' },
  fnd_image_pull_failures_total: { type: 'counter', help: 'Pulls that failed' },
  fnd_exec_commands: {
    type: 'gauge',
    help: 'Commands of fnd exec and fnd enter that run on this node',
  },
  fnd_log_held_bytes: { type: 'gauge', help: 'Memory used by buffered call output' },
  fnd_log_lines_total: { type: 'counter', help: 'Lines that functions wrote' },
  fnd_log_discarded_bytes_total: {
    type: 'counter',
    help: 'Bytes of output discarded for exceeding the limit per call',
  },
  fnd_log_followers: { type: 'gauge', help: 'Clients that follow logs' },
  fnd_log_disk_bytes: { type: 'gauge', help: 'Disk space used by function logs' },
  fnd_log_dropped_lines_total: {
    type: 'counter',
    help: 'Lines lost because the disk was full or too slow',
  },
  fnd_access_log_dropped_total: {
    type: 'counter',
    help: 'Lines of the access log that could not be written',
  },
  fnd_syslog_sent_total: { type: 'counter', help: 'Messages sent to syslog' },
  fnd_syslog_dropped_total: {
    type: 'counter',
    help: 'Messages dropped because the syslog receiver did not accept them in time',
  },
  fnd_syslog_failures_total: {
    type: 'counter',
    help: 'Connections to syslog receivers that failed or broke',
  },
  fnd_syslog_held_bytes: {
    type: 'gauge',
    help: 'Memory used by messages waiting for a syslog receiver',
  },
  fnd_syslog_connections: { type: 'gauge', help: 'Connections to syslog receivers' },
} satisfies Section

const queue = {
  fnd_async_waiting: {
    type: 'gauge',
    help: 'Queued calls that have not finished',
    note: 'Every node reports the whole queue.',
  },
  fnd_async_failed: {
    type: 'gauge',
    help: 'Stored calls that failed permanently',
    note: 'Every node reports the whole queue.',
  },
  fnd_async_done: {
    type: 'gauge',
    help: 'Stored calls that succeeded or were cancelled',
    note: 'Every node reports the whole queue.',
  },
  fnd_async_bytes: {
    type: 'gauge',
    help: 'Total size of the calls in the queue',
    note: 'Every node reports the whole queue.',
  },
  fnd_async_file_bytes: {
    type: 'gauge',
    help: 'Size of the queue file',
    note: 'Every node reports the whole queue.',
  },
  fnd_async_keys: {
    type: 'gauge',
    help: 'Idempotency keys in use',
    note: 'Every node reports the whole queue.',
  },
  fnd_async_fn_waiting: {
    type: 'gauge',
    help: 'Queued calls that have not finished',
    labels: ['fn_id'],
    note: 'It covers the 50 longest queues.',
  },
  fnd_async_fn_failed: {
    type: 'gauge',
    help: 'Stored calls that failed permanently',
    labels: ['fn_id'],
    note: 'It covers the 50 longest queues.',
  },
  fnd_async_oldest_seconds: {
    type: 'gauge',
    help: 'How long the oldest unfinished call has been due',
    labels: ['fn_id'],
    note: 'It covers the 50 longest queues.',
  },
  fnd_async_accepted_total: {
    type: 'counter',
    help: 'Calls enqueued',
    note: 'Sum it over the nodes.',
  },
  fnd_async_refused_total: {
    type: 'counter',
    help: 'Requests that the queue refused',
    labels: ['reason'],
    note: 'Sum it over the nodes.',
  },
  fnd_async_cancelled_total: {
    type: 'counter',
    help: 'Calls cancelled',
    note: 'Sum it over the nodes.',
  },
  fnd_async_attempts_total: {
    type: 'counter',
    help: 'Attempts by outcome',
    labels: ['fn_id', 'outcome'],
    note: '`outcome` is `done`, `failed`, `retry`, or `lost` if the node was lost or an instance crashed while it ran several calls. The leader counts them. Beyond 50 functions, `fn_id` is `other`.',
  },
  fnd_async_wait_seconds: {
    type: 'histogram',
    help: "Time from an attempt's due time to its start",
    labels: ['fn_id'],
    note: 'It includes pauses and limits. The leader measures it. Beyond 50 functions, `fn_id` is `other`.',
  },
} satisfies Section

const cluster = {
  fnd_raft_is_leader: { type: 'gauge', help: '1 on the leader' },
  fnd_raft_has_leader: {
    type: 'gauge',
    help: '0 while no leader is known',
    note: 'Alert on a missing leader.',
  },
  fnd_raft_is_voter: { type: 'gauge', help: '0 on a learner' },
  fnd_raft_term: { type: 'gauge', help: 'Current term' },
  fnd_raft_leader_changes_total: {
    type: 'counter',
    help: 'Leader changes seen',
    note: 'Alert on frequent changes.',
  },
  fnd_raft_election_timeouts_total: {
    type: 'counter',
    help: 'Elections that this node started after a timeout',
  },
  fnd_raft_last_index: { type: 'gauge', help: 'Index of the last entry of the log' },
  fnd_raft_commit_index: { type: 'gauge', help: 'Index of the last committed entry' },
  fnd_raft_applied_index: { type: 'gauge', help: 'Index of the last applied entry' },
  fnd_raft_apply_lag: { type: 'gauge', help: 'Committed entries that are not applied' },
  fnd_raft_log_entries: { type: 'gauge', help: 'Entries held in the log' },
  fnd_raft_applied_entries_total: { type: 'counter', help: 'Entries applied' },
  fnd_raft_proposals_pending: {
    type: 'gauge',
    help: 'Proposals awaiting their outcome',
    note: 'A proposal is a change that was requested at this node.',
  },
  fnd_raft_proposals_committed_total: {
    type: 'counter',
    help: 'Proposals committed through this node',
  },
  fnd_raft_proposals_failed_total: {
    type: 'counter',
    help: 'Proposals that this node refused or lost, by reason',
    labels: ['reason'],
  },
  fnd_raft_fsync_seconds: { type: 'histogram', help: 'Time to make a log write durable' },
  fnd_raft_apply_seconds: { type: 'histogram', help: 'Time to apply a batch of entries' },
  fnd_raft_slow_fsyncs_total: { type: 'counter', help: 'Fsyncs of over 100 ms' },
  fnd_raft_slow_applies_total: { type: 'counter', help: 'Applies of over 100 ms' },
  fnd_raft_disk_full_total: { type: 'counter', help: 'Times that the disk became full' },
  fnd_raft_heartbeat_gap_seconds: {
    type: 'gauge',
    help: 'Longest time between two heartbeats, sent by a leader or received by a follower',
    labels: ['since'],
    note: '`since` is `start`, or `minute` for the last minute.',
  },
  fnd_raft_stall_seconds: {
    type: 'gauge',
    help: 'Longest delay of a Raft tick',
    labels: ['since'],
    note: 'It shows stalls of the event loop. `since` is `start`, or `minute` for the last minute.',
  },
  fnd_raft_peers_connected: { type: 'gauge', help: 'Other nodes that this one is connected to' },
  fnd_raft_peer_connected: { type: 'gauge', help: '1 if connected', labels: ['peer'] },
  fnd_raft_peer_match_lag: {
    type: 'gauge',
    help: 'Entries that a peer has not acknowledged; reported by the leader',
    labels: ['peer'],
  },
  fnd_raft_rtt_seconds: {
    type: 'histogram',
    help: 'Round-trip time to other nodes',
    labels: ['peer'],
  },
  fnd_raft_messages_dropped_total: {
    type: 'counter',
    help: 'Messages dropped because the peer was disconnected or its send buffer was full',
    labels: ['peer'],
  },
  fnd_raft_snapshots_total: {
    type: 'counter',
    help: 'Snapshots built, sent and installed, and those that failed',
    labels: ['event'],
    note: 'A node that is far behind gets a snapshot.',
  },
  fnd_raft_snapshot_bytes_total: {
    type: 'counter',
    help: 'Bytes of snapshots, by event',
    labels: ['event'],
  },
  fnd_raft_snapshot_last_bytes: { type: 'gauge', help: 'Size of the last snapshot' },
  fnd_raft_snapshot_seconds: {
    type: 'histogram',
    help: 'Time to build, send or install a snapshot',
  },
  fnd_bundles_sent_total: { type: 'counter', help: 'Bundles sent to other nodes' },
  fnd_bundles_sent_bytes_total: { type: 'counter', help: 'Bytes of bundles sent' },
  fnd_bundle_send_failures_total: { type: 'counter', help: 'Failed attempts to send a bundle' },
  fnd_bundles_fetched_total: { type: 'counter', help: 'Bundles fetched from other nodes' },
  fnd_bundles_fetched_bytes_total: { type: 'counter', help: 'Bytes of bundles fetched' },
  fnd_bundle_fetch_failures_total: { type: 'counter', help: 'Failed attempts to fetch a bundle' },
  fnd_bundles_missing: {
    type: 'gauge',
    help: 'Bundles that functions need and this node does not have',
  },
  fnd_bundle_calls_held: { type: 'gauge', help: 'Calls waiting for a bundle' },
  fnd_files_under_replicated: {
    type: 'gauge',
    help: 'Bundles and bodies that are not on a majority of the voters; 0 except on the leader',
  },
  fnd_virtual_ip_held: {
    type: 'gauge',
    help: '1 if this node holds the virtual IP; only on nodes that may hold it',
  },
} satisfies Section

const node = {
  fnd_build_info: {
    type: 'gauge',
    help: 'Always 1; the labels give the version and commit',
    labels: ['version', 'commit'],
  },
  fnd_service_down: {
    type: 'gauge',
    help: '1 while a service or worker type is down, crashing, unhealthy or waiting for memory',
    labels: ['app', 'fn', 'type'],
    note: 'Otherwise it is 0. Every node reports the [states](../topics/services.md#states) of the whole cluster.',
  },
  fnd_service_finished: {
    type: 'gauge',
    help: '1 while a service is finished, and otherwise 0',
    labels: ['app', 'fn', 'type'],
  },
  fnd_warnings: {
    type: 'gauge',
    help: 'Warnings of fnd status that this node raises, by code',
    labels: ['code'],
    note: 'See [Warnings](warnings.md).',
  },
  fnd_internal_errors_total: {
    type: 'counter',
    help: 'Unexpected errors that failed one request, call or task, by operation',
    labels: ['operation'],
  },
  fnd_history_failures_total: {
    type: 'counter',
    help: 'Reads and writes of the history file that failed',
    note: 'It includes those that found the file damaged.',
  },
  fnd_trace_spans_total: {
    type: 'counter',
    help: 'Spans for the collector, by outcome',
    labels: ['outcome'],
    note: '`outcome` is `exported`, `failed` or `dropped`. It is absent without a [collector](../topics/logs.md#tracing).',
  },
  fnd_state_agreed_index: {
    type: 'gauge',
    help: "The last log entry at which a majority of the members had this node's rows",
    note: 'It is 0 on a single node. See [Members that differ](../topics/recovery.md#members-that-differ).',
  },
  fnd_data_damaged_total: { type: 'counter', help: 'Stored items found damaged', labels: ['kind'] },
  fnd_data_repaired_total: {
    type: 'counter',
    help: 'Damaged items that were repaired',
    labels: ['kind'],
  },
  fnd_offsite_timestamp_seconds: {
    type: 'gauge',
    help: 'The time up to which the newest complete off-site point has all writes; 0 if there is none',
    note: 'It is absent unless [off-site backups](../topics/backups.md#off-site-backups) are enabled.',
  },
  fnd_offsite_deadline_timestamp_seconds: {
    type: 'gauge',
    help: 'When the next off-site backup becomes overdue',
    note: 'It is absent unless [off-site backups](../topics/backups.md#off-site-backups) are enabled.',
  },
  fnd_backup_timestamp_seconds: {
    type: 'gauge',
    help: 'When the last complete backup of the cluster was saved; 0 if none is recorded',
  },
  fnd_data_free_bytes: { type: 'gauge', help: "Free space on the data directory's file system" },
  fnd_event_loop_lag_seconds: { type: 'gauge', help: 'Event loop lag, measured at scrape time' },
  fnd_heap_used_bytes: { type: 'gauge', help: 'JavaScript heap in use' },
  process_cpu_seconds_total: { type: 'counter', help: 'User and system CPU time' },
  process_cpu_user_seconds_total: { type: 'counter', help: 'User CPU time' },
  process_cpu_system_seconds_total: { type: 'counter', help: 'System CPU time' },
  process_resident_memory_bytes: { type: 'gauge', help: 'Resident memory' },
  process_open_fds: { type: 'gauge', help: 'Open file descriptors' },
  process_max_fds: { type: 'gauge', help: 'Limit of open file descriptors' },
  process_start_time_seconds: { type: 'gauge', help: 'Process start, as Unix time' },
} satisfies Section

/** A node registers these when it first uses their feature. */
const optional = {
  fnd_tls_expiry_timestamp_seconds: {
    type: 'gauge',
    help: 'Earliest expiry time of any certificate; 0 while one has not been issued',
  },
  fnd_tls_certificate_expiry_timestamp_seconds: {
    type: 'gauge',
    help: 'Expiry time of each certificate; 0 while it has not been issued',
    labels: ['name', 'source', 'file'],
    note: '`name` is its first host name.',
  },
  fnd_tcp_connections: {
    type: 'gauge',
    help: "Clients of each app's private ports on this node",
    labels: ['app'],
    note: 'It includes those that wait, and those on the direct path.',
  },
  fnd_tcp_refused_total: {
    type: 'counter',
    help: 'Clients of private ports that reached no instance',
    labels: ['app', 'reason'],
    note: '`reason` is `limit` or `unavailable`.',
  },
  fnd_published_connections: {
    type: 'gauge',
    help: 'Open connections or UDP flows of each published port on this node',
    labels: ['app', 'port'],
    note: '`port` is like `2222` or `127.0.0.1:53/udp`.',
  },
  fnd_published_connections_total: {
    type: 'counter',
    help: 'Connections or UDP flows that a published port has accepted',
    labels: ['app', 'port'],
  },
  fnd_published_bytes_total: {
    type: 'counter',
    help: 'Bytes that a published port has received from its clients, or sent to them',
    labels: ['app', 'port', 'direction'],
    note: '`direction` is `in` or `out`.',
  },
  fnd_published_dropped_total: {
    type: 'counter',
    help: 'Connections or datagrams of a published port that fnd has dropped',
    labels: ['app', 'port', 'reason'],
    note: '`reason` is `limit`, `unavailable` or `idle`. What the kernel drops is not counted.',
  },
  fnd_redis_bytes: {
    type: 'gauge',
    help: 'Size of the keys and values of each app',
    labels: ['app'],
  },
  fnd_redis_max_bytes: { type: 'gauge', help: 'Limit of fnd_redis_bytes' },
  fnd_redis_connections: {
    type: 'gauge',
    help: 'Authenticated connections to this node',
    labels: ['app'],
  },
  fnd_redis_backlog_bytes: {
    type: 'gauge',
    help: 'Replies and messages that clients of this node have not read',
    labels: ['app'],
  },
  fnd_redis_buffer_bytes: {
    type: 'gauge',
    help: 'Memory that the connections to this node hold',
    labels: ['app'],
  },
  fnd_redis_dropped_total: {
    type: 'counter',
    help: 'Messages dropped because too many waited between two nodes',
  },
  fnd_redis_commands_total: { type: 'counter', help: 'Commands that this node received' },
  fnd_redis_published_total: { type: 'counter', help: 'Messages published through this node' },
  fnd_redis_limit_hits_total: {
    type: 'counter',
    help: 'Commands and connections that a limit refused',
    labels: ['limit'],
    note: '`limit` is `bytes`, `value`, `script_steps`, `script_memory`, `connections`, `pipeline`, `backlog`, `buffers` or `subscriptions`.',
  },
  fnd_volume_bytes: { type: 'gauge', help: 'Size of a volume', labels: ['volume'] },
  fnd_volume_limit_bytes: { type: 'gauge', help: 'Size limit of a volume', labels: ['volume'] },
  fnd_volume_snapshot_timestamp_seconds: {
    type: 'gauge',
    help: 'Time of the last snapshot',
    labels: ['volume'],
  },
  fnd_volume_at_risk_seconds: {
    type: 'gauge',
    help: 'Seconds of writes that no snapshot may have yet',
    labels: ['volume'],
  },
  fnd_volume_snapshot_pause_seconds: {
    type: 'gauge',
    help: 'Pause of the last snapshot',
    labels: ['volume'],
  },
} satisfies Section

export const metricSections = { fn, calls, queue, cluster, node, optional }

export type MetricName = RowName<typeof metricSections>

export const metricTable = joinSections<MetricName, MetricRow>(metricSections)
