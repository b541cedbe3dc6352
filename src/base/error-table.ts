/**
 * The table of operational errors: code → HTTP status and message. Messages that Fn's clients know
 * are copied from Fn and must not change. Bugs are not listed: they fail an `assert`, which
 * terminates the process.
 */
// biome-ignore-all lint/style/noExcessiveLinesPerFile: one table describes every error

import { joinSections, type RowName } from './sections.ts'

export interface ErrorRow {
  readonly status: number
  readonly message: string
  /** Seconds for `Retry-After`. Set if the same request may succeed later. */
  readonly retryAfterS?: number
  /** Separates the message from a detail, where Fn continues the sentence. Default `: `. */
  readonly separator?: string
  /** The cause and the remedy, which `npm run docs` writes to docs/reference/errors.md. */
  readonly help?: string
}

/** An error that a call can get needs `help`, because its message is often a terse one of Fn. */
type Explained = Record<string, ErrorRow & { readonly help: string }>

const request = {
  'fn-not-found': { status: 404, message: 'Fn not found', help: 'No function has this id.' },
  'app-not-found': {
    status: 404,
    message: 'App not found',
    help: 'No app has the name that follows `/t/`.',
  },
  'host-not-found': {
    status: 404,
    message: "No app has this host name. If it is fnd's own, set it in FND_PUBLIC_URL",
    help: 'No function has [this host name](../topics/routing.md#unknown-names).',
  },
  'trigger-not-found': {
    status: 404,
    message: 'Trigger not found',
    help: 'No trigger of the app [matches](../topics/routing.md) this path and method.',
  },
  'method-not-allowed': {
    status: 405,
    message: 'Method not allowed',
    help: '`/invoke` accepts only POST.',
  },
  'call-key-required': {
    status: 401,
    message: 'This app requires an invoke key',
    help: 'The function is [private](../topics/access.md#private-functions), or its app has an [invoke key](../topics/api.md#authentication). Send a token or the key.',
  },
  'rate-limited': {
    status: 429,
    message: 'Too many requests',
    retryAfterS: 1,
    help: "The function's [rate limit](../topics/resources.md#rate-limits) is used up. Wait for `Retry-After`.",
  },
  'request-too-large': {
    status: 413,
    message: 'Content-Length too large for this server',
    help: 'The declared length exceeds `FND_MAX_REQUEST_SIZE`.',
  },
  'request-body-too-large': {
    status: 413,
    message: 'Request content too large',
    help: 'The streamed body exceeded `FND_MAX_REQUEST_SIZE`.',
  },
} satisfies Explained

const fn = {
  'function-failed': {
    status: 502,
    message: 'function failed',
    help: 'It threw an error or reported a failure. See its [log](../topics/logs.md).',
  },
  'function-died': {
    status: 502,
    message: 'error receiving function response',
    help: 'Its process exited or closed the connection during the call. Its log has the exit code. If fnd interrupted the call, the message says why.',
  },
  'function-out-of-memory': {
    status: 502,
    message:
      'error receiving function response: out of memory, you may want to raise the memory of the function',
    help: 'The instance exceeded its memory limit. Raise `--memory`, or lower `--concurrency`.',
  },
  'call-timeout': { status: 504, message: 'Timed out', help: 'It ran longer than its timeout.' },
  'function-response-invalid': {
    status: 502,
    message: 'invalid function response',
    help: 'The response is not HTTP, has a status that the [contract](../fn/contract.md) does not allow, or has an `fn-http-status` outside 200 to 599.',
  },
  'function-body-too-large': {
    status: 502,
    message: 'function response body too large',
    help: 'The response exceeds `FND_MAX_RESPONSE_SIZE`.',
  },
  'function-headers-too-large': {
    status: 502,
    message: 'function response header too large',
    help: 'The headers exceed `FND_MAX_HDR_RESPONSE_SIZE`, or there are more than 1,000.',
  },
  'init-failed': {
    status: 502,
    message:
      'Container failed to initialize, please ensure you are using the latest fdk and check the logs',
    help: 'The instance exited before it was ready, or its socket is not valid. For [readers of its logs](../topics/api.md#who-sees-the-cause), the message ends with its last output.',
  },
  'init-timeout': {
    status: 504,
    message:
      'Container initialization timed out, please ensure you are using the latest fdk / format and check the logs',
    help: 'It did not listen in time. Check that it listens, and shorten its start or raise `--start-timeout`.',
  },
  'bundle-not-found': {
    status: 404,
    message: 'Bundle not found',
    help: 'No node has its bundle. Deploy it again.',
  },
} satisfies Explained

const node = {
  'quota-reached': {
    status: 503,
    message: 'The app is at its memory quota',
    retryAfterS: 15,
    help: "The app's [memory quota](../topics/resources.md#memory-quotas) has no room for another instance. Raise the quota or the concurrency, or lower `--memory`.",
  },
  'discards-database': {
    status: 409,
    message: 'The request would discard a database',
    help: 'The request has `Prefer: confirm-discards`, and would [discard a database](../topics/services.md#what-can-be-lost). Nothing was changed.',
  },
  'restarts-database': {
    status: 409,
    message: 'The request would restart a database',
    help: 'The request has `Prefer: confirm-restarts`, and would [restart a database](../topics/deploys.md#config-and-secrets). Nothing was changed.',
  },
  'waits-for-command': {
    status: 409,
    message: 'The request would wait for a migration or a scheduled command',
    help: 'A move or a drain has the header `Fnd-Waited-Ms`. Nothing was changed; repeat it with the time since the first request.',
  },
  'volume-one-version': {
    status: 409,
    message: 'With a volume, it runs only its current version, which gets all calls',
    help: 'A function with a [volume](../topics/volumes.md) runs only its current version.',
  },
  'volume-busy': {
    status: 503,
    message: 'The volume is being moved, or is changing to another version',
    retryAfterS: 5,
    help: 'A move, a release command or a rollout took longer than a call may wait.',
  },
  'volume-unavailable': {
    status: 503,
    message: 'The volume is unavailable',
    retryAfterS: 10,
    help: "The volume's node or directory is [lost](../topics/recovery.md#losing-a-node).",
  },
  'volume-full': {
    status: 507,
    message: 'The volume is full',
    retryAfterS: 60,
    help: 'The volume is over its [size limit](../topics/volumes.md#size), or its disk is almost full.',
  },
  busy: {
    status: 503,
    message: 'Timed out - server too busy',
    retryAfterS: 15,
    help: 'No slot became free in time, or too many calls are waiting. Raise the concurrency or the instance limit, or add memory or nodes.',
  },
  'buffers-full': {
    status: 503,
    message: 'The node has no memory to spare for this upload',
    retryAfterS: 5,
    help: "The app's clients have filled its share of the node's [buffers](../topics/resources.md#buffers). Let it take more calls at once, or raise `FND_MAX_BUFFERS`.",
  },
  'node-too-small': {
    status: 400,
    message: 'Requested CPU/Memory cannot be allocated',
    help: 'The function needs more memory than the node has for all functions. Lower it, or raise `FND_MAX_TOTAL_MEMORY_BYTES`.',
  },
  'node-lost': {
    status: 502,
    message: 'The node running the call was lost; the call may or may not have completed',
    help: 'The node that ran the call was lost, possibly after the work was done. fnd does not repeat the call; the caller may.',
  },
  'version-unknown': {
    status: 503,
    message: 'The node does not have this version yet',
    retryAfterS: 1,
    help: 'The chosen node does not have this version yet, and no other node could run the call. Retry.',
  },
  'call-moved': {
    status: 503,
    message: 'The call was withdrawn so that it can run on another node',
    retryAfterS: 1,
    help: 'The waiting call was taken from one node to run on another, but no node could run it. Retry.',
  },
  'bundle-unreachable': {
    status: 503,
    message: 'The bundle is not on this node, and could not be fetched from the others',
    retryAfterS: 5,
    help: "The node could not fetch the bundle. The message has each peer's reason. Retry.",
  },
  'private-port-only': {
    status: 404,
    message: 'The service takes no HTTP requests',
    help: 'The service has [private ports](../topics/databases.md#starting-and-stopping), and has no port or no trigger for visitors, or does not speak HTTP there.',
  },
  'private-port-one-version': {
    status: 409,
    message: 'A service with private ports runs only its current version',
    help: 'The URL names another version of a service with [private ports](../topics/databases.md#starting-and-stopping).',
  },
  'fn-stopped': {
    status: 503,
    message: 'It was stopped by its operator',
    retryAfterS: 60,
    help: 'The function was [stopped](../topics/services.md#stopping-an-app). `fnd start` starts it.',
  },
  'safe-mode': {
    status: 503,
    message: 'The node is in safe mode and starts no instances; see fnd status',
    retryAfterS: 30,
    help: 'The node is in [safe mode](../troubleshooting.md#a-node-keeps-crashing), and no other can take the call.',
  },
  'bundle-damaged': {
    status: 503,
    message: 'The stored code is damaged, and must be deployed again',
    retryAfterS: 5,
    help: 'No node has an intact copy of the code. Deploy it again.',
  },
  'shutting-down': {
    status: 503,
    message: 'Server is shutting down',
    retryAfterS: 5,
    help: 'The node is stopping. Retry.',
  },
  internal: {
    status: 500,
    message: 'internal server error',
    help: "An unexpected error in fnd. Search the server's log for `requestId`.",
  },
} satisfies Explained

/** The status of a registry or the daemon is kept if the caller can fix the cause. */
const images = {
  'image-driver-missing': {
    status: 502,
    message: 'Failed to pull image',
    separator: ' ',
    help: 'The image does not exist, or this node cannot run images.',
  },
  'image-invalid': {
    status: 400,
    message: 'Failed to pull image',
    separator: ' ',
    help: "The function's `image` is not a valid reference.",
  },
  'image-denied': {
    status: 403,
    message: 'Failed to pull image',
    separator: ' ',
    help: 'The registry or fnd denies this app access. Run `fnd registries set`.',
  },
  'image-not-found': {
    status: 404,
    message: 'Failed to pull image',
    separator: ' ',
    help: 'The registry has no such image, or hides it from these credentials.',
  },
  'image-not-pushed': {
    status: 404,
    message: "The registry does not have the client's build of this image",
    help: 'Only a deploy gets this, and then uploads its own image.',
  },
  'pulls-limited': {
    status: 429,
    message: 'Failed to pull image',
    separator: ' ',
    retryAfterS: 60,
    help: "The registry's rate limit was reached.",
  },
  'pull-failed': {
    status: 502,
    message: 'Failed to pull image',
    separator: ' ',
    help: "The message has the daemon's reason, such as wrong credentials or an unreachable registry.",
  },
  'image-load-failed': {
    status: 502,
    message: 'Failed to load the stored image',
    separator: ' ',
    help: 'The daemon refused a [stored image](../topics/containers.md#images-without-a-registry). The message has its reason, such as a full disk.',
  },
  'pull-timeout': {
    status: 504,
    message: 'Image pull timed out',
    separator: ', ',
    help: 'The pull took too long. Raise `FND_HOT_PULL_TIMEOUT_MSECS`, or pull the image beforehand.',
  },
  'image-has-volume': {
    status: 400,
    message: 'image has Volume definition',
    help: "The image declares a volume. Pass the volume's path to `--volume`, remove `VOLUME` from the Dockerfile, or set `FND_IMAGE_ENABLE_VOLUME`.",
  },
  'credentials-unreadable': {
    status: 500,
    message: 'The credentials of a registry cannot be read',
    help: "The registry credentials were encrypted with another `secrets.key`: set them again. Or Docker's `config.json` is not valid.",
  },
  'docker-unavailable': {
    status: 503,
    message: 'The Docker daemon cannot be reached',
    retryAfterS: 5,
    help: 'The daemon is [down or unresponsive](../topics/containers.md#the-docker-daemon). fnd resumes when it returns.',
  },
  'docker-disk-full': {
    status: 503,
    message: 'The Docker daemon is out of space',
    retryAfterS: 60,
    help: 'Free space where the daemon stores its images.',
  },
  'container-refused': {
    status: 500,
    message: 'The Docker daemon refused the container',
    help: 'The daemon rejected the container. The message has its reason.',
  },
  'rendezvous-unseen': {
    status: 502,
    message:
      'The Docker daemon cannot see the socket directory; check FND_IOFS_PATH and FND_IOFS_DOCKER_PATH',
    help: "The daemon cannot see fnd's socket directory, because it runs on another machine or [outside fnd's container](../topics/containers.md#fnd-in-a-container).",
  },
  'syslog-unavailable': {
    status: 500,
    message: 'Syslog Unavailable',
    help: "The app's [syslog receiver](../topics/logs.md#sending-logs-to-syslog) is unreachable.",
  },
} satisfies Explained

const tokens = {
  'token-invalid': {
    status: 401,
    message: 'The token is unknown, expired or revoked',
    help: 'The [token](../topics/access.md) is unknown, revoked or expired, or the admin token was rotated during the request.',
  },
  forbidden: {
    status: 403,
    message: 'Forbidden',
    help: 'The token lacks the role or the app that the message names.',
  },
  'token-unconfirmed': {
    status: 503,
    message:
      'This node has lost contact with its cluster, and cannot tell if the token was revoked',
    retryAfterS: 1,
    help: 'The node has no contact with a leader, so it [cannot check tokens](../topics/access.md#revoking-a-token). Try another node.',
  },
} satisfies Explained

const cluster = {
  'no-leader': {
    status: 503,
    message: 'The cluster currently has no leader',
    retryAfterS: 1,
    help: 'There is no leader, for example during an election. Nothing was changed.',
  },
  'no-quorum': {
    status: 503,
    message: 'A majority of the voters cannot be reached',
    retryAfterS: 5,
    help: 'The node cannot reach a majority of the voters. Nothing was changed. Bring the voters back.',
  },
  'outcome-unknown': {
    status: 503,
    message: 'The leader was lost before it responded; the change may or may not have been saved',
    retryAfterS: 1,
    help: 'The leader was lost while the change was in flight, so it may have been applied. Check before you repeat it.',
  },
  'body-damaged': {
    status: 500,
    message: 'The stored body of the call is damaged',
    help: "No node has an intact copy of the queued call's body.",
  },
  'data-damaged': {
    status: 503,
    message: 'Stored data is damaged',
    help: 'The request needs [damaged data](../topics/recovery.md), which the message names.',
  },
  'catching-up': {
    status: 503,
    message: 'This node may not have caught up with all deploys. Retry, or call another node',
    retryAfterS: 1,
    help: "The node may lag behind the cluster, and it does not know the called function or cannot check the call's token. Retry, or call another node.",
  },
  'node-wiped': {
    status: 503,
    message:
      'This node lost its data and must rejoin its cluster with --join. Run `fnd status` on it for instructions',
    retryAfterS: 5,
    help: 'The node lost its data and must [rejoin](../topics/recovery.md#a-wiped-node).',
  },
  'not-fresh': {
    status: 503,
    message: 'This node has not yet applied the changes that the request must see',
    retryAfterS: 1,
    help: 'The node has not applied the index that `Fnd-Min-Index` requires.',
  },
} satisfies Explained

/** The messages of these errors describe them. */
const other = {
  // Requests in general.
  'invalid-json': { status: 400, message: 'Invalid JSON' },
  'invalid-field': { status: 400, message: 'Invalid field' },
  'invalid-cursor': { status: 400, message: 'Invalid cursor' },
  unauthorized: { status: 401, message: 'A valid bearer token is required' },
  'origin-forbidden': {
    status: 403,
    message: 'Web pages from other origins may not use the admin API without a token',
  },
  'path-not-found': { status: 404, message: 'Path not found' },
  'headers-too-large': { status: 431, message: 'Request header too large for this server' },
  'disk-full': { status: 507, message: 'The data directory is out of space', retryAfterS: 60 },
  'store-failed': {
    status: 500,
    message: 'A write to the data directory failed; the change may or may not have been saved',
  },
  'write-overload': { status: 503, message: 'Too many pending changes', retryAfterS: 1 },

  // Volumes.
  'volume-path': { status: 400, message: 'Invalid path for --volume' },
  'volume-not-found': { status: 404, message: 'Not found' },
  'volume-changed': { status: 409, message: 'The volume has changed meanwhile; try again' },
  'volume-refused': { status: 409, message: 'Cannot change the volume' },
  'volume-failed': { status: 500, message: "Cannot copy the volume's files" },
  'pack-not-found': { status: 404, message: 'No node has a part of the snapshot' },
  'pack-damaged': { status: 500, message: 'A part of the snapshot is damaged' },

  // Access.
  'token-exists': { status: 409, message: 'A token has this name; revoke it, or choose another' },
  'token-not-found': { status: 404, message: 'There is no token with this name' },
  'tokens-too-many': { status: 409, message: 'There can be at most 1000 tokens; revoke some' },
  'deploy-lock-lost': {
    status: 409,
    message: "The deploy has lost its app's lock, through fnd abort or a broken connection",
  },
  'rollout-superseded': { status: 409, message: 'It has changed again' },
  'rotation-conflict': { status: 409, message: 'Another rotation happened at the same time' },
  'rotation-incomplete': {
    status: 503,
    message: 'The new secrets key is in use, and the leader will finish re-encrypting',
    retryAfterS: 5,
  },
  'secrets-unreadable-here': { status: 409, message: 'This node cannot decrypt', separator: ' ' },
  'secrets-key-in-doubt': {
    status: 503,
    message:
      "This node's secrets.key may not be the cluster's. Use another node, and see fnd status",
    retryAfterS: 5,
  },
  'secrets-key-replaced': {
    status: 409,
    message:
      "This node's secrets.key is outdated. Try again; if that fails, copy the file from " +
      'another node or a backup, and restart fnd',
  },

  // Nodes.
  'node-exists': { status: 409, message: 'Another node has this id' },
  'snapshot-invalid': { status: 400, message: 'Invalid snapshot' },
  'snapshot-failed': { status: 500, message: 'Failed to take a snapshot of the state' },
  'backup-invalid': { status: 400, message: 'Invalid backup' },
  'offsite-not-enabled': {
    status: 404,
    message: 'Off-site backups are not enabled; `fnd offsite enable` enables them',
  },
  'offsite-refused': { status: 409, message: 'The bucket belongs to another cluster or key' },
  'offsite-failed': { status: 424, message: 'A request to the bucket failed' },
  'backup-failed': { status: 500, message: 'Failed to create the backup' },
  'app-restoring': {
    status: 409,
    message: 'The app is only partly restored; let fnd restore --app finish, or run it again',
  },
  'upgrade-pending': {
    status: 409,
    message: 'This change requires a newer fnd on every node',
  },
  'client-too-old': {
    status: 400,
    message:
      "This client is too old for the server. Install the server's version of fnd, and run the command again",
  },
  'upgrade-incomplete': {
    status: 503,
    message:
      'The cluster serves nothing until its upgrade is complete. Start the new fnd on every node; see: fnd nodes',
    retryAfterS: 5,
    help: 'A member has not started the new version since an [upgrade from an older release](../topics/clusters.md#from-an-older-release).',
  },
  // Between nodes.
  'peer-unreachable': {
    status: 503,
    message: 'Another node of the cluster cannot be reached',
    retryAfterS: 1,
  },
  'peer-outcome-unknown': {
    status: 503,
    message: 'Another node did not respond; the request may or may not have been carried out',
  },
  'peer-method-unknown': {
    status: 501,
    message: 'Another node runs a version of fnd that does not support this request',
  },
  'join-refused': { status: 403, message: 'The cluster refused this node' },
  'join-unreachable': {
    status: 503,
    message: 'Cannot join the cluster, because none of its nodes is reachable',
    retryAfterS: 1,
  },
  'join-not-found': { status: 404, message: 'No node with this fingerprint is waiting to join' },
  'join-token-not-found': {
    status: 404,
    message:
      'No such join token is listed. It is revoked or expired, or it is an unlisted one, which ' +
      'can only be revoked with all others',
  },
  'join-tokens-too-many': {
    status: 409,
    message: 'There can be at most 10000 join tokens; revoke some, or use a shorter --ttl',
  },
  'join-overload': { status: 503, message: 'Too many nodes are waiting to join', retryAfterS: 60 },

  // Apps.
  'app-id-given': { status: 400, message: 'App ID cannot be supplied on create' },
  'app-name-missing': { status: 400, message: 'Missing Name' },
  'app-name-long': { status: 400, message: 'App name must be 255 characters or less' },
  'app-name-invalid': { status: 400, message: 'Invalid app name' },
  'app-shape-invalid': { status: 400, message: 'Invalid app shape' },
  'app-syslog-invalid': { status: 400, message: 'invalid syslog url' },
  'app-exists': { status: 409, message: 'App already exists' },
  'quota-too-small': { status: 409, message: 'The app does not fit its memory quota' },
  'app-id-mismatch': { status: 400, message: 'App ID in path does not match ID in body' },
  'app-name-immutable': { status: 409, message: 'Could not update - name is immutable' },
  'registry-invalid': {
    status: 400,
    message: 'A registry must be given as host or host:port, as in its image names',
  },
  'certificate-not-found': { status: 404, message: 'ACME is not configured for this host name' },
  'webhook-not-set': { status: 404, message: 'No webhook is set; `fnd webhook set` sets one' },
  'registry-not-found': { status: 404, message: 'The app has no credentials for this registry' },
  'redis-not-enabled': {
    status: 404,
    message: 'Redis is not enabled for this app; `fnd redis enable` enables it',
  },
  'private-port-unavailable': { status: 503, message: 'A private port cannot be opened' },
  'redis-unavailable': { status: 503, message: 'Redis is unavailable', retryAfterS: 1 },

  // Functions.
  'fn-version-not-found': { status: 404, message: 'There is no such version' },
  'rollback-impossible': { status: 409, message: 'The app cannot go back to that release' },
  'published-port-taken': { status: 409, message: 'The port cannot be published' },
  'secret-not-found': { status: 404, message: 'There is no such secret' },
  'secrets-too-many': {
    status: 400,
    message: 'An app, service or function can have at most 500 secrets, of 380 KiB in total',
  },
  'pending-secrets-conflict': {
    status: 409,
    message: 'The secrets for the first deploy have changed, or need another id; try again',
  },
  'pending-secrets-too-many': {
    status: 400,
    message: 'At most 100 services of an app can have secrets before their first deploy',
  },
  'secret-unreadable': { status: 500, message: 'A secret of the function cannot be read' },
  'fn-id-given': { status: 400, message: 'ID cannot be provided for Fn creation' },
  'fn-app-id-missing': { status: 400, message: 'Missing AppID on Fn' },
  'fn-name-missing': { status: 400, message: 'Missing Fn name' },
  'fn-name-long': { status: 400, message: 'Fn name must be 255 characters or less' },
  'fn-name-invalid': { status: 400, message: 'name must be a valid string' },
  'fn-image-missing': { status: 400, message: 'Missing image on Fn' },
  'fn-timeout-range': {
    status: 400,
    message: 'timeout value is out of range, must be between 0 and 300',
  },
  'fn-idle-timeout-range': {
    status: 400,
    message: 'idle_timeout value is out of range, must be between 0 and 3600',
  },
  'fn-memory-range': {
    status: 400,
    message: 'memory value is out of range. It should be between 0 and 8192',
  },
  'fn-exists': { status: 409, message: 'Fn with specified name already exists' },
  'fn-id-mismatch': { status: 400, message: 'Fn ID in path does not match that in body' },

  // Triggers.
  'trigger-id-given': { status: 400, message: 'ID cannot be provided for Trigger creation' },
  'trigger-created-at-given': {
    status: 400,
    message: 'Trigger Created At Provided for Create',
  },
  'trigger-updated-at-given': { status: 400, message: 'Trigger ID Provided for Create' },
  'trigger-app-id-missing': { status: 400, message: 'Missing App ID on Trigger' },
  'trigger-name-missing': { status: 400, message: 'Missing name on Trigger' },
  'trigger-name-long': { status: 400, message: 'Trigger name must be 255 characters or less' },
  'trigger-name-invalid': { status: 400, message: 'Invalid name for Trigger' },
  'trigger-fn-id-missing': { status: 400, message: 'Missing Fn ID on Trigger' },
  'trigger-type-unsupported': { status: 400, message: 'Trigger Type Not Supported' },
  'trigger-source-missing': { status: 400, message: 'Missing Trigger Source' },
  'trigger-source-prefix': { status: 400, message: "Missing Trigger Source Prefix '/'" },
  'trigger-fn-not-owned': {
    status: 400,
    message: 'Invalid Fn ID - not owned by specified app',
  },
  'trigger-source-exists': {
    status: 409,
    message: 'Trigger with the same type and source exists on this app',
  },
  'trigger-host-exists': { status: 409, message: 'Another trigger already uses this host' },
  'trigger-host-reserved': { status: 409, message: "An app cannot use fnd's own host name" },
  'trigger-exists': { status: 409, message: 'Trigger already exists' },
  'trigger-id-mismatch': { status: 400, message: 'ID in path does not match ID in body' },

  // API v1 and fnlb.
  'route-exists': { status: 409, message: 'Route already exists' },
  'route-not-found': { status: 404, message: 'Route not found' },
  'route-path-immutable': { status: 409, message: 'Could not update - path is immutable' },
  'not-acceptable': {
    status: 406,
    message: 'unable to respond within acceptable response content types',
  },
  'no-healthy-node': { status: 503, message: 'No healthy node could be reached', retryAfterS: 3 },

  // Annotations.
  'annotation-key-invalid': {
    status: 400,
    message:
      'Invalid annotation key, annotation keys must be non-empty ascii strings excluding whitespace',
  },
  'annotation-key-long': {
    status: 400,
    message: 'Invalid annotation key length, annotation keys may not be larger than 128 bytes',
  },
  'annotation-value-invalid': {
    status: 400,
    message:
      'Invalid annotation value, annotation values may only be non-empty strings, numbers, objects, or arrays',
  },
  'annotation-value-long': {
    status: 400,
    message:
      'Invalid annotation value length, annotation values may not be larger than 512 bytes when serialized as JSON',
  },
  'annotation-too-many': {
    status: 400,
    message:
      'Invalid annotation change, new key(s) exceed maximum permitted number of annotations keys (100)',
  },

  // Bundles.
  'bundle-hash-invalid': { status: 400, message: 'A bundle id must be sha256-<64 hex digits>' },
  'bundle-hash-mismatch': { status: 400, message: 'The content does not have the given hash' },
  'bundle-invalid': { status: 400, message: 'Invalid bundle' },
  'bundle-too-large': { status: 413, message: 'Bundle too large for this server' },
  'exec-static': {
    status: 400,
    message: 'Commands cannot run in a static site, which has no code',
  },
  'exec-image': {
    status: 400,
    message: 'Commands cannot run in an image that is not a web service. Use docker run instead',
  },
  'exec-no-room': { status: 503, message: 'No node can take the command', retryAfterS: 10 },
  'exec-not-found': { status: 404, message: 'The command is not running' },
  'enter-no-container': { status: 400, message: 'There is no container to enter' },
  'enter-not-running': { status: 409, message: 'No running container was found' },
  'enter-no-program': { status: 400, message: 'The container does not have the program' },
  'enter-failed': { status: 400, message: 'The command cannot run in the container' },
  'call-not-found': { status: 404, message: 'Call not found' },
  'too-many-searches': {
    status: 503,
    message: 'Too many clients are searching logs',
    retryAfterS: 10,
  },
  'too-many-followers': {
    status: 503,
    message: 'Too many clients are following logs',
    retryAfterS: 10,
  },

  // The queue.
  'queue-full': { status: 429, message: 'The queue is full', retryAfterS: 5 },
  'idempotency-key-reused': {
    status: 409,
    message: 'This Idempotency-Key was already used for a different request',
  },
  'callback-forbidden': { status: 403, message: 'FND_CALLBACK_HOSTS does not allow this host' },
  'call-ended': { status: 409, message: 'The call has already finished' },
  'call-not-ended': { status: 409, message: 'The call has not finished yet', retryAfterS: 1 },
  'call-without-response': { status: 409, message: 'The call finished without a response' },
  'body-not-found': { status: 410, message: 'No node has the body of the call' },
  'schedule-not-found': { status: 404, message: 'Schedule not found' },

  // The cluster.
  'node-removed': {
    status: 409,
    message: 'This node was removed from the cluster; to join again, move its data directory aside',
  },
  'node-not-found': { status: 404, message: 'No such node' },
  'node-unreachable': { status: 409, message: 'The node cannot be reached' },
  'node-behind': { status: 409, message: 'The node has not caught up with the log' },
  'node-draining': { status: 409, message: 'The node is draining or leaving' },
  'node-is-voter': { status: 409, message: 'The node is already a voter' },
  'node-is-learner': { status: 409, message: 'The node is not a voter' },
  'node-is-leader': { status: 409, message: 'The node is the leader; transfer leadership first' },
  'last-node': {
    status: 409,
    message: 'There is no other node that could take over; to shut down the cluster, stop fnd',
  },
  'voters-even': {
    status: 409,
    message: 'Two voters tolerate no more failures than one; add a third node',
  },
  'no-successor': { status: 409, message: 'No other node is up to date enough to replace it' },
  'files-copying': {
    status: 503,
    message: 'Files are still being copied between the nodes',
    retryAfterS: 1,
  },
  'cluster-busy': {
    status: 503,
    message: 'A membership or leadership change is in progress',
    retryAfterS: 1,
  },
  'transfer-failed': {
    status: 503,
    message: 'The leadership transfer timed out',
    retryAfterS: 1,
  },

  // No caller receives these.
  'isolation-missing': {
    status: 500,
    message: 'FND_REQUIRE_ISOLATION is set, and this host cannot isolate functions',
  },
  /** Fn's pseudo status. The caller has disconnected, so the response is never sent. */
  'client-gone': { status: 444, message: 'Client disconnected before the response' },
} satisfies Record<string, ErrorRow>

export const errorSections = { request, fn, node, images, tokens, cluster, other }

// The annotation lets the bundler leave the table out of code that only needs `assert`.
export const errorTable = /* @__PURE__ */ joinSections<RowName<typeof errorSections>, ErrorRow>(
  errorSections,
)
