/**
 * The codes that a `Warning` may have. `npm run docs` writes docs/reference/warnings.md from this
 * table. The server imports only its type, because a warning brings its own message and hint.
 */
import type { RowName } from '../../base/sections.ts'

export interface WarningRow {
  readonly meaning: string
  readonly remedy: string
}

type Section = Readonly<Record<string, WarningRow>>

const apps = {
  'release-running': {
    meaning:
      'A [release command](../topics/deploys.md#running-a-migration) or job has run for 30 s, holds a volume, or has lost its client. It changes the exit code only with `--strict`.',
    remedy: 'Wait, or stop it with `fnd abort`.',
  },
  'move-waiting': {
    meaning:
      'A move or a drain [waits for a command](../topics/volumes.md#running-commands). It changes the exit code only with `--strict`.',
    remedy: 'Wait, stop the command, or repeat the move with `--force`.',
  },
  'service-down': {
    meaning:
      'A service is [down, crashing or unhealthy](../topics/services.md#states). It changes the exit code only with `--strict`.',
    remedy: 'Follow the reason, and read `fnd logs`.',
  },
  'service-errors': {
    meaning:
      'A service has responded to [most of its recent requests](../topics/monitoring.md#services-that-respond-with-errors) with 5xx. It changes the exit code only with `--strict`.',
    remedy: 'Read `fnd logs`, and undo the last change if that is the cause.',
  },
  'rollout-failed': {
    meaning:
      'A change of a function does not start, and its old version serves. It changes the exit code only with `--strict`.',
    remedy: '[Correct or undo the change](../topics/deploys.md#when-a-rollout-fails).',
  },
  'app-restoring': {
    meaning:
      'The [restore of an app](../topics/backups.md#restoring-one-app) is running or did not finish, so the app is stopped. It changes the exit code only with `--strict`.',
    remedy: 'Wait, or run the restore again.',
  },
  'instances-missing': {
    meaning:
      "The node or a quota has no memory for a function's `--min-instances`, or a service runs fewer than its `--instances`. It changes the exit code only with `--strict`.",
    remedy: 'Lower `--memory` or `--min-instances`, or set [quotas](../topics/resources.md).',
  },
  'primary-unavailable': {
    meaning:
      'No member of a [replica group](../topics/replica-groups.md) passes its primary check, or several do. It changes the exit code only with `--strict`.',
    remedy:
      "If it outlasts an election, read the members' logs, and compare `primary_check` with their port and path.",
  },
  'private-port-unavailable': {
    meaning:
      "The node cannot open the address of a [private port](../topics/databases.md), or give an app the names of its services, or an app's containers cannot reach it.",
    remedy: 'Follow the hint. The node tries an address again every second, and names every 5 s.',
  },
  'private-port-full': {
    meaning:
      'Within the last five minutes, the node refused connections above its [limit](../topics/databases.md#connections).',
    remedy: 'Use smaller connection pools.',
  },
  'published-port-unavailable': {
    meaning:
      'The node cannot open a [published port](../topics/published-ports.md), or would make its clients [look local](../topics/published-ports.md#without-root).',
    remedy:
      'Free the port, publish another, or follow the hint. The node tries again every second.',
  },
  'published-port-unserved': {
    meaning:
      'Within the last five minutes, the last client of a published port found no server behind it. For UDP, the service refused a datagram, or had no instance for a minute. It changes the exit code only with `--strict`.',
    remedy: 'Check that the service runs, and the order of the two ports in `publish`.',
  },
  'published-port-full': {
    meaning:
      'Within the last five minutes, a published port dropped clients above its [limits](../topics/published-ports.md#limits). It changes the exit code only with `--strict`.',
    remedy: "Block a flood in the host's firewall, or spread the clients over more nodes.",
  },
  'redis-unavailable': {
    meaning:
      "The node cannot open its [Redis](../topics/redis.md) port or decrypt an app's password, or an app's containers cannot reach Redis.",
    remedy: 'Follow the hint. See [Containers](../topics/redis.md#when-an-app-cannot-connect).',
  },
  'redis-full': {
    meaning:
      'An app uses over 90% of `FND_REDIS_MAX_BYTES`. At the limit, commands that add data fail.',
    remedy: 'Delete keys, give them an expiry time, or raise the limit on all nodes.',
  },
  'memory-exhausted': {
    meaning:
      'In the last 10 minutes, a process was ended because the node had [no memory left](../topics/resources.md#when-apps-grow), or the host is short of memory now. It changes the exit code only with `--strict`.',
    remedy:
      'Add memory or a node, run fewer workers, lower `--memory` of the apps that grow, or stop other programs.',
  },
  'memory-limit-reached': {
    meaning:
      'In the last 10 minutes, an instance of a service or a worker was killed at its own `--memory`. It changes the exit code only with `--strict`.',
    remedy: 'Raise `--memory`, or look for a leak.',
  },
  'service-disk-full': {
    meaning:
      'An instance or a worker has used over 80% of its [`--disk`](../topics/services.md#limits). The message names its largest file. It changes the exit code only with `--strict`.',
    remedy:
      'Write logs to stdout, delete temporary files, keep data in a volume, or raise `--disk`.',
  },
  'schedule-failing': {
    meaning:
      'The last run of a [schedule](../topics/queue.md#when-a-run-fails) has failed. It changes the exit code only with `--strict`.',
    remedy: 'Read its output with `fnd logs`. The warning ends with a run that succeeds.',
  },
  'process-crashing': {
    meaning:
      'A [worker](../topics/services.md#workers) has exited three times, at most five minutes apart. It changes the exit code only with `--strict`.',
    remedy: 'Read `fnd logs`. The warning ends after a run of at least 30 s.',
  },
  'process-unplaced': {
    meaning:
      'No active node has the memory or the runtime for a worker. It changes the exit code only with `--strict`.',
    remedy: 'Add or undrain a node, or lower the count.',
  },
  'process-unknown': {
    meaning: 'The setting `processes` names a type that the Procfile lacks.',
    remedy: 'Correct the setting or the Procfile, or scale the type to 0.',
  },
} satisfies Section

const volumes = {
  'database-not-kept': {
    meaning:
      'A running service has written a database outside its volumes. It changes the exit code only with `--strict`.',
    remedy:
      '[Add its directory](../topics/volumes.md#adding-or-changing-a-path) with `--volume`, or under `volumes` in a Compose file.',
  },
  'database-saved': {
    meaning:
      'A database outside a volume was discarded with its instance, and fnd has [saved a copy](../topics/services.md#what-can-be-lost). It changes the exit code only with `--strict`.',
    remedy:
      'Copy it into a volume with `fnd volumes cp`, or delete the directory. Otherwise fnd deletes it after seven days.',
  },
  'volume-unavailable': {
    meaning: "A volume's node does not respond, or has lost the directory.",
    remedy:
      'Bring it back, or [force a move](../topics/recovery.md#losing-a-node). A member of a replica group is [replaced](../topics/replica-groups.md#replacing-a-member) instead.',
  },
  'volume-full': {
    meaning:
      'A volume has over 80% of its [limit](../topics/volumes.md#size). At the limit, its app stops.',
    remedy: 'Delete files, or raise `--volume-size`.',
  },
  'volume-snapshot-failed': {
    meaning: "A volume's last snapshot failed, so more writes are at risk.",
    remedy: 'Free disk space on the nodes.',
  },
  'volume-disk-low': {
    meaning:
      "The disk has [no room](../topics/volumes.md#disk-space) for a volume's snapshots, or will have none after 10% of growth.",
    remedy: 'Enlarge the disk, or delete files.',
  },
  'volume-snapshots-thinned': {
    meaning:
      'Snapshots were deleted in the last day to free space. It changes the exit code only with `--strict`.',
    remedy: 'Enlarge the disk to keep more.',
  },
  'volume-snapshot-slow': {
    meaning:
      "A volume's last snapshot froze its app for over a second. It changes the exit code only with `--strict`.",
    remedy:
      'Use [Btrfs, a replica group or `snapshot_every`](../topics/volumes.md#large-databases).',
  },
  'volume-snapshot-overdue': {
    meaning:
      'Writes to a volume may have waited for a snapshot for more than two minutes, or well beyond its `snapshot_every`.',
    remedy:
      'Wait for a release command or a large copy, or check the disks and the network. After a [long pause](../topics/volumes.md#snapshots), `fnd volumes snapshot` takes one at once.',
  },
  'volume-failed-over': {
    meaning:
      'After a [failover](../topics/volumes.md#automatic-failover), the latest writes may exist only on the node that had the volume before.',
    remedy: 'Rescue them, and run `fnd volumes acknowledge`.',
  },
  'replicas-share-node': {
    meaning:
      'Members of a [replica group](../topics/replica-groups.md#placement) are on one node. It changes the exit code only with `--strict`.',
    remedy: 'Add nodes, and repair the members that are down. They then spread by themselves.',
  },
  'replica-starting': {
    meaning:
      'A member of a replica group is starting, or waits for its health command to pass, while others are up.',
    remedy: 'Wait before you restart or upgrade the next node.',
  },
  'volume-not-moved': {
    meaning: 'A drained node still has a volume.',
    remedy: 'Wait, or add a node that can take it.',
  },
  'volume-files-waiting': {
    meaning:
      'Files that an instance wrote before its function got a [new path](../topics/volumes.md#adding-or-changing-a-path) have not reached the volume.',
    remedy:
      'Start or upgrade the node that has the volume, or free disk space. Do not remove the node that warns until the files have arrived.',
  },
  'volume-set-aside': {
    meaning:
      'A node still has its own copy of a volume that was moved away by force, or has one in `<dir>.old` after joining again. It changes the exit code only with `--strict`.',
    remedy:
      '[Bring its files back](../topics/recovery.md#bringing-files-back) if you need them, and delete the directory.',
  },
} satisfies Section

const queue = {
  'queue-full': {
    meaning:
      "Within the last five minutes, the queue refused a call. If only a function's limit or an app's [share](../topics/queue.md#shares-of-the-queue) was full, it changes the exit code only with `--strict`.",
    remedy: 'Cancel or drop calls that are not needed, or raise the limit that the message names.',
  },
  'queue-growing': {
    meaning: "A function's queue has grown for ten minutes.",
    remedy: 'Raise its `--max-running` or `--max-rate`, or add a node.',
  },
  'function-paused': {
    meaning: "A function's [queue is paused](../topics/queue.md#pausing-a-functions-queue).",
    remedy: 'Run `fnd calls resume <app/fn>`.',
  },
  'queue-paused': {
    meaning:
      'The cluster was [restored with `--paused`](../topics/backups.md#a-restore-drill), and runs no queued calls or schedules.',
    remedy: 'Run `fnd calls resume`, unless this is a drill.',
  },
  'queue-clock-ahead': {
    meaning:
      "A leader's clock was ahead. Until the real time reaches the time that it showed, the delays of queued calls are cut short.",
    remedy: 'Set all clocks by NTP.',
  },
} satisfies Section

const certificates = {
  'certificate-expired': {
    meaning: 'A certificate in use has expired.',
    remedy: 'Replace the file. For ACME, see `fnd certs` and run `fnd certs renew`.',
  },
  'certificate-expiring': {
    meaning:
      "Less than a fifth of a certificate's lifetime is left, and less than 30 days. For a 90-day certificate, the warning starts 18 days before it expires.",
    remedy:
      'Replace the file. With ACME, the automatic renewal should have happened by now: see `fnd certs`, and run `fnd certs renew`.',
  },
  'certificate-not-issued': {
    meaning: 'An ACME order failed, or the first one has not finished.',
    remedy:
      'Check DNS, port 80 and the [rate limits](../topics/https.md#rate-limits-of-lets-encrypt).',
  },
  'certificate-unusable': {
    meaning: 'The files cannot be loaded, or the certificate is not valid yet.',
    remedy: 'Repair the files before the next restart; check the clock.',
  },
} satisfies Section

const data = {
  'files-under-replicated': {
    meaning: 'Bundles or bodies of queued calls are not on a majority of the voters.',
    remedy:
      'Wait while they are copied; `fnd nodes` shows the progress. If it stays, bring back the nodes that are down, and check their disks.',
  },
  'files-copying': {
    meaning: 'A node has lacked files for more than a few seconds.',
    remedy: 'Wait. If the number does not fall, check the disk space and the log of that node.',
  },
  'files-missing': {
    meaning: 'No reachable node has the code of a function or the body of a call.',
    remedy:
      'Bring back the nodes that are down. Otherwise deploy the functions again, and cancel the calls.',
  },
  'data-damaged': {
    meaning: 'The stored item that the message names failed verification, and is not used.',
    remedy: 'In a cluster, wait for the repair. Otherwise follow the hint.',
  },
  'state-diverged': {
    meaning: "The members' data differs, and no majority agrees.",
    remedy: 'See [Damaged data](../topics/recovery.md#members-that-differ).',
  },
  'data-repaired': {
    meaning: 'The node replaced damaged data within the last hour.',
    remedy: 'Check its disk.',
  },
  'offsite-overdue': {
    meaning: 'The [off-site backup](../topics/backups.md#off-site-backups) is late.',
    remedy: '`fnd offsite` shows its progress or its last error.',
  },
  'offsite-failing': {
    meaning: 'The last off-site run failed, and fnd keeps trying.',
    remedy: 'Follow the message. `fnd offsite enable` sets new credentials.',
  },
  'offsite-incomplete': {
    meaning: 'The last off-site backup [lacks some data](../topics/backups.md#incomplete-backups).',
    remedy: 'Remove the cause, and run `fnd offsite run`.',
  },
  'offsite-damaged': {
    meaning: 'Objects in the bucket are missing or changed.',
    remedy: '`fnd offsite run` makes an intact point.',
  },
  'offsite-suspended': {
    meaning:
      'This restored or recovered cluster [makes no off-site backups](../topics/backups.md#off-site-backups-after-a-restore).',
    remedy: 'Run `fnd offsite enable`, or `fnd offsite disable`.',
  },
  'offsite-newer-data': {
    meaning:
      'The bucket has [protected points](../topics/backups.md#off-site-backups-after-a-restore) with data that this cluster lacks. It changes the exit code only with `--strict`.',
    remedy: 'Restore what you need, and run `fnd offsite release`.',
  },
  'cluster-replaced': {
    meaning:
      'A restored copy of this cluster has [taken its place](../topics/recovery.md#the-old-server-returns-after-a-restore).',
    remedy: 'Stop one of the two.',
  },
  'recovered-copy': {
    meaning:
      "`fnd recover` was run on a copy of a running node's directory, and [both clusters run](../topics/recovery.md#old-members-that-return).",
    remedy: 'Stop one of them.',
  },
} satisfies Section

const node = {
  'functions-cannot-start': {
    meaning: "The node's built-in test function failed. Errors in deployed code never cause this.",
    remedy:
      'Read the reason in the message. Check the permissions, mount options and free space of the data directory, and the limits of the service; then restart fnd.',
  },
  'internal-error': {
    meaning:
      'A bug in fnd failed a request, a call or a task in the last ten minutes. Other work continues.',
    remedy: 'See [Internal errors](../troubleshooting.md#internal-errors).',
  },
  'node-warming': {
    meaning: 'The node has just started, and its `--min-instances` are not ready yet.',
    remedy: 'Wait before you restart the next node.',
  },
  'fnd-crashed': {
    meaning:
      "The node's previous process did not stop cleanly. It lasts for a day or until a restart, and never changes the exit code.",
    remedy: 'See [After a crash](../troubleshooting.md#after-a-crash).',
  },
  'safe-mode': {
    meaning:
      'The node runs nothing of its apps, after repeated crashes or with `FND_SAFE_MODE=on`.',
    remedy: '[Remove the cause](../troubleshooting.md#a-node-keeps-crashing), and restart it.',
  },
  'functions-unchecked': {
    meaning: 'The disk is too full to store the test function. Deployed functions may still start.',
    remedy: 'Free space.',
  },
  'data-noexec': {
    meaning:
      'The data directory is mounted `noexec`, so `--exec` programs and native addons cannot start.',
    remedy: 'Mount it without `noexec`.',
  },
  'docker-unreachable': {
    meaning:
      'The Docker daemon does not respond, and a function needs it or `DOCKER_HOST` names it.',
    remedy: 'Start the daemon, or correct `DOCKER_HOST`.',
  },
  'isolation-missing': {
    meaning:
      'The node runs functions without namespaces, and another node has `FND_REQUIRE_ISOLATION`. Calls are forwarded between them. A node that has the setting itself refuses to start, and shows as down.',
    remedy:
      'Run it as root with `CAP_SYS_ADMIN` ([Isolation](../topics/isolation.md)), or drain it.',
  },
  'disk-full': {
    meaning: 'Less than 128 MiB or no inode is free, or writes fail.',
    remedy: 'See [Disk space](../topics/monitoring.md#disk-space).',
  },
  'disk-low': {
    meaning:
      'Less than a tenth of the disk is free (at least 160 MiB, at most 5 GiB), or less than a twentieth of its inodes (at most 100,000).',
    remedy: 'Free space, or enlarge the disk.',
  },
  'key-file-outdated': {
    meaning:
      'The node cannot rewrite `admin.token` or `secrets.key` after a [rotation](../topics/access.md#the-admin-token-leaked) or a repair. It uses the new one, but commands on that machine read the old token.',
    remedy: 'Free disk space, or make the file replaceable. The node tries again every 5 s.',
  },
  'webhook-failing': {
    meaning:
      'A message to [the webhook](../topics/monitoring.md#alerts-in-slack-mattermost-or-discord) was not delivered, and fnd keeps trying. It changes the exit code only with `--strict`.',
    remedy: 'Check the receiver, or set another URL.',
  },
  'check-failed': {
    meaning: 'A check itself failed, for example with an I/O error.',
    remedy: "Check the node's disk and log.",
  },
} satisfies Section

const cluster = {
  'membership-waiting': {
    meaning:
      'A promotion or removal waits until [files are copied](../internals/clusters.md#copies-of-code-and-large-bodies).',
    remedy: 'Wait, or start the node that the message names.',
  },
  'mixed-versions': {
    meaning:
      'The nodes run different builds of fnd. For the first hour, it changes the exit code only with `--strict`.',
    remedy: 'Finish the upgrade.',
  },
  'upgrade-incomplete': {
    meaning:
      'The cluster serves nothing, because a member has not started the new version since an [upgrade from an older release](../topics/clusters.md#from-an-older-release).',
    remedy: 'Start the new version there, or remove a dead member with `fnd nodes rm --force`.',
  },
  'clock-skew': {
    meaning:
      'The clocks of two nodes differ by more than 2 s. The warning names the node whose clock is further from those of the majority.',
    remedy: 'Run an NTP client on every node.',
  },
  'no-quorum': {
    meaning: 'Too few voters are reachable from this node.',
    remedy: 'Bring them back, or [recover](../topics/recovery.md#when-a-majority-is-lost).',
  },
  'no-leader': {
    meaning: 'An election is in progress.',
    remedy: 'Wait a second. If it stays, read the logs of all voters.',
  },
  'voter-down': {
    meaning: 'A voter cannot be reached.',
    remedy: 'Start it, or remove it with `fnd nodes rm --force`.',
  },
  'node-down': {
    meaning: 'A node that does not vote cannot be reached.',
    remedy: 'Start it, or remove it with `fnd nodes rm --force`.',
  },
  'node-unresponsive': {
    meaning: 'A node did not report its problems within 750 ms.',
    remedy: 'If it stays, check its load and network.',
  },
  'node-behind': {
    meaning: 'A node does not keep up with the log.',
    remedy: 'Check its disk and network.',
  },
  'node-leaving': {
    meaning: 'A node is being removed, once its calls have finished and its volumes have moved.',
    remedy:
      'If it stays because of a volume that you can do without, use `fnd nodes rm --force`. If it stays because the cluster would lose its majority without the node, bring another node back, or add one.',
  },
  'node-replaced': {
    meaning:
      'A machine that lost its data has joined again as a new member. Its old entry still counts as a voter until the new member has caught up.',
    remedy: 'Wait, or add a node.',
  },
  'node-wiped': {
    meaning: 'The node lost its data and was started without `--join`.',
    remedy: '[Rejoin it](../topics/recovery.md#a-wiped-node) as the warning says.',
  },
  'node-cloned': {
    meaning:
      "Within the last minute, a node was refused because it runs on a copy of another node's data directory.",
    remedy: 'See [Copied data directories](../topics/recovery.md#copied-data-directories).',
  },
  'node-rolled-back': {
    meaning:
      'Within the last minute, a node was refused because it runs on an older copy of its data directory.',
    remedy: 'See [Copied data directories](../topics/recovery.md#copied-data-directories).',
  },
  'no-spare': {
    meaning: 'The loss of one more voter stops all changes.',
    remedy: 'Bring back or add a node.',
  },
  'one-voter': {
    meaning: 'There are several nodes and one voter.',
    remedy: 'Add a third node, or wait until the others have caught up.',
  },
  'apply-backlog': { meaning: 'This node applies changes too slowly.', remedy: 'Check its disk.' },
  'virtual-ip-unheld': {
    meaning: 'No node holds the [virtual IP](../topics/clusters.md#a-virtual-ip).',
    remedy:
      'Make a node with `--virtual-ip` ready, and bring back a majority of the voters. They must run a release that has that option.',
  },
  'virtual-ip-failed': {
    meaning: "The node's interface is down, or its `--virtual-ip-command` failed.",
    remedy: 'Read the reason in the message.',
  },
  'virtual-ip-mismatch': {
    meaning: 'The node is configured with other addresses than the holder.',
    remedy: 'Give all nodes the same `--virtual-ip`.',
  },
} satisfies Section

export const warningSections = { apps, volumes, queue, certificates, data, node, cluster }

export type WarningCode = RowName<typeof warningSections>
