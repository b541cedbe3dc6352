/**
 * The table of environment variables. `Reader` reads only these, and takes their other names and
 * defaults from here. `npm run docs` writes docs/reference/configuration.md from it.
 */
// biome-ignore-all lint/style/noExcessiveLinesPerFile: one table describes every variable

import { joinSections, type RowName } from '../base/sections.ts'

export interface Variable {
  /** Other names, such as Fn's, which apply in this order if the variable is not set. */
  readonly aliases?: readonly string[]
  /** The flag that overrides it. */
  readonly flag?: string
  /** The default, as a user would write it. */
  readonly default?: string
  /** Describes a default that is not a constant, or an exception to `default`. */
  readonly defaultText?: string
  readonly help: string
  /** For a limit, what happens when it is exceeded. */
  readonly exceeded?: string
}

type Section = Readonly<Record<string, Variable>>

const server = {
  FND_LISTEN: {
    flag: '--listen',
    default: '0.0.0.0:8080',
    help: "the HTTP listener's address: `host:port`, `:port`, `port` or `[v6]:port`",
  },
  FN_PORT: { help: "the HTTP listener's port, if `FND_LISTEN` is not set" },
  FND_ADMIN_LISTEN: {
    flag: '--admin-listen',
    help: 'a [separate address](../topics/access.md#a-separate-admin-address) for the admin API, metrics, the API description and the console',
  },
  FND_CONSOLE_LISTEN: {
    defaultText: 'the admin address, or a port that opens on demand',
    help: 'the address of the [console](../topics/monitoring.md#the-console), or `off`',
  },
  FND_CONSOLE_URL: {
    defaultText: 'derived from the request',
    help: 'the URL at which a proxy serves the console',
  },
  FND_DATA: {
    flag: '--data',
    default: './fnd-data',
    help: 'the data directory; only one fnd can use it at a time',
  },
  FND_NO_AUTH: {
    flag: '--no-auth',
    default: 'off',
    help: 'the admin API needs no token; refused unless fnd listens on loopback',
  },
  FND_PUBLIC_URL: {
    aliases: ['FN_PUBLIC_LB_URL'],
    defaultText: "the request's own scheme and host",
    help: 'the base of the URLs in computed annotations and in the output of `fnd deploy`',
  },
  FND_DOMAIN: {
    default: 'localhost',
    help: 'the domain of the [default host names](../topics/routing.md#the-default-name-of-a-web-service) of web services',
  },
  FND_LOG_LEVEL: {
    aliases: ['FN_LOG_LEVEL'],
    flag: '--log-level',
    default: 'info',
    help: "`trace`, `debug`, `info`, `warn`, `error`, `fatal` or `silent`; also Fn's `warning` and `panic`",
  },
  FND_RELOAD_ENV_FILE: {
    defaultText: 'none; the unit sets `/etc/fnd/fnd.env`',
    help: 'the environment file from which SIGHUP reads a changed log level ([Reloading](../topics/installing.md#reload-and-restart))',
  },
  FND_LOG_FORMAT: {
    aliases: ['FN_LOG_FORMAT'],
    flag: '--log-format',
    default: 'auto',
    help: "`json`, `pretty` (Fn's `text`), or `auto`: pretty on a terminal",
  },
  FND_CORS_ORIGINS: {
    aliases: ['FN_API_CORS_ORIGINS'],
    help: "origins that browsers may call from, such as `https://app.example`, separated by commas; `*` for all. A function's own CORS headers take precedence ([Routing](../topics/routing.md#cors))",
  },
  FND_CORS_HEADERS: {
    aliases: ['FN_API_CORS_HEADERS'],
    help: 'headers that such pages may send besides `Content-Type`, `Fn-Invoke-Type`, `Idempotency-Key` and `Fnd-*`',
  },
  FND_TRUSTED_PROXIES: {
    help: 'addresses and networks of reverse proxies whose forwarding headers are trusted, such as `10.0.0.7, 10.1.0.0/16` ([Routing](../topics/routing.md#client-addresses-and-proxies))',
  },
  FND_PROXY_HEADERS: {
    default: 'X-Forwarded-For, X-Forwarded-Proto',
    help: 'the headers that those proxies write, and the only ones that fnd trusts. Also `X-Forwarded-Host`, `Forwarded`, `X-Real-IP` and `Fn-Http-Request-Url`; or `none`',
  },
  FND_PROXY_PROTOCOL: {
    default: 'off',
    help: 'connections from those proxies must start with a PROXY protocol header, version 1 or 2, or are dropped and logged. Connections from this machine may omit it, so that the command line works beside a local proxy',
  },
  FND_SAFE_MODE: {
    default: 'auto',
    help: '`on` starts in [safe mode](../troubleshooting.md#a-node-keeps-crashing), and `off` never does',
  },
  FND_DRAIN_TIMEOUT: {
    default: '30s',
    help: 'how long [running work](../topics/installing.md#stopping-fnd) may take to finish after SIGTERM',
  },
} satisfies Section

const tls = {
  FND_ACME: {
    flag: '--acme',
    help: 'host names, separated by commas, to obtain certificates for; makes 443 the default port',
  },
  FND_ACME_DIRECTORY: {
    default: 'https://acme-v02.api.letsencrypt.org/directory',
    help: "the URL of the ACME directory; the default is that of Let's Encrypt",
  },
  FND_ACME_EMAIL: { help: 'contact address of the account' },
  FND_ACME_EAB: {
    help: 'external account binding, `<key id>:<HMAC key>`, for CAs that require one',
  },
  FND_ACME_RESOLVER: {
    defaultText: "the system's, and those of the name's zone",
    help: 'the only DNS server to ask [whether a record has changed](../topics/https.md#deploying-before-dns-is-ready), as an IP address with an optional port',
  },
  FND_ACME_CA: {
    defaultText: "the system's",
    help: 'CAs to trust for the ACME directory, in PEM; the `_FILE` form takes a path',
  },
  FND_TLS_CERT_FILE: {
    flag: '--tls-cert',
    help: 'certificate chains in PEM, separated by commas; the listener then speaks HTTPS',
  },
  FND_TLS_KEY_FILE: {
    flag: '--tls-key',
    defaultText: 'the certificate files',
    help: 'the private keys of the certificates, in the same order',
  },
  FND_REDIRECT_LISTEN: {
    flag: '--redirect-listen',
    defaultText: 'none; port 80 with ACME',
    help: 'where plain HTTP is redirected to HTTPS, and ACME challenges are served',
  },
  FND_NO_HTTP2: { default: 'off', help: 'offer only HTTP/1.1 over TLS' },
} satisfies Section

const cluster = {
  FND_JOIN: {
    flag: '--join',
    help: 'peer addresses of members, `host[:port]` separated by commas (default port 8081). A node with an empty data directory [joins their cluster](../topics/clusters.md#adding-a-node)',
  },
  FND_JOIN_TOKEN: {
    flag: '--join-token',
    help: 'the output of `fnd join-tokens create` on a member; without one, an operator admits the node with `fnd nodes approve`. Every local user can read a flag, so prefer the variable, or its `_FILE` form',
  },
  FND_PEER_LISTEN: {
    flag: '--peer-listen',
    defaultText: 'the address of `FND_LISTEN`, one port higher; 8081 if that port is 443',
    help: 'where other nodes connect, over mutual TLS',
  },
  FND_ADVERTISE: {
    flag: '--advertise',
    defaultText: 'the address from which the node joined',
    help: '`host[:port]` at which other nodes reach this one',
  },
  FND_NAME: {
    flag: '--name',
    defaultText: "the host's name",
    help: "the node's name in `fnd nodes`",
  },
  FND_VOTERS: {
    default: '5',
    help: 'the maximum number of voters: 1, 3, 5 or 7. Further nodes are learners',
  },
  FND_VOTER_DEAD_AFTER: {
    default: '1m',
    help: 'a voter that is unreachable for this long is replaced by a learner, if there is one',
  },
  FND_ELECTION_TIMEOUT: {
    default: '400ms',
    help: 'an election starts after one to two times this long without a message from the leader. Use the same value on all nodes, and at least ten round trips',
  },
  FND_VIRTUAL_IP: {
    flag: '--virtual-ip',
    help: '`address/prefix`, IPv4 or IPv6, or several separated by commas: an address that one ready node holds at a time ([A virtual IP](../topics/clusters.md#a-virtual-ip)); the same on all nodes',
  },
  FND_VIRTUAL_IP_INTERFACE: {
    flag: '--virtual-ip-interface',
    defaultText: 'the interface whose network contains the address',
    help: 'the interface for the virtual IP',
  },
  FND_VIRTUAL_IP_COMMAND: {
    flag: '--virtual-ip-command',
    help: 'a shell command that moves the address to this machine; it runs instead of configuring an interface',
  },
  FND_VIRTUAL_IP_COMMAND_TIMEOUT: {
    default: '30s',
    help: 'the command is killed after this time, and another node tries',
  },
} satisfies Section

const limits = {
  FND_MAX_REQUEST_SIZE: {
    aliases: ['FN_MAX_REQUEST_SIZE'],
    default: '0',
    help: 'request body of a call; it is streamed, not held in memory. 0 means no limit',
    exceeded: '413',
  },
  FND_MAX_BUFFERS: {
    defaultText: "a tenth of the node's memory, from `64MiB` to `1GiB`",
    help: 'the [memory](../topics/resources.md#buffers) that fnd holds for all clients of one node',
    exceeded: '503 for uploads, and the connections that hold the most are closed',
  },
  // The default is that of the servers of Node and Bun.
  FND_MAX_REQUEST_HEADER_SIZE: {
    aliases: ['FN_MAX_REQUEST_HEADER_SIZE'],
    default: '16KiB',
    help: 'request line and headers of a request; there can also be at most 198 headers. JavaScript functions and web services follow it; other programs have their own limits',
    exceeded: '431; 414 if the request line alone exceeds it',
  },
  FND_MAX_ADMIN_BODY_SIZE: { default: '4MiB', help: 'body of an admin request', exceeded: '413' },
  FND_MAX_BUNDLE_SIZE: { default: '2GiB', help: 'the files of a bundle', exceeded: '413' },
  FND_MAX_RESPONSE_SIZE: {
    aliases: ['FN_MAX_RESPONSE_SIZE'],
    default: '0',
    help: 'response body of a function. 0 means no limit',
    exceeded: '502, or a broken connection if the response has started',
  },
  FND_MAX_HDR_RESPONSE_SIZE: {
    aliases: ['FN_MAX_HDR_RESPONSE_SIZE'],
    default: '1MiB',
    help: 'response headers of a function. 0 means the default',
    exceeded: '502',
  },
  FND_MAX_WAITING_PER_FN: {
    default: '5000',
    help: 'calls of one function that wait for a slot',
    exceeded: '503 with `Retry-After`',
  },
  FND_MAX_WAITING: {
    default: '20000',
    help: 'calls of all functions that wait for a slot',
    exceeded: '503 with `Retry-After`',
  },
  FND_WAIT_TIMEOUT: {
    default: '60s',
    help: 'how long a call waits for a slot',
    exceeded: '503 with `Retry-After`',
  },
  FND_HTTP_IDLE_TIMEOUT: {
    aliases: ['FN_HTTP_IDLE_TIMEOUT'],
    default: '0',
    help: 'how long a connection may be idle, including during a response, but not while a call waits for its function. 0 means no limit',
    exceeded:
      "the connection is closed within 1 s. Request headers must always arrive within 60 s. Without this setting, a call's response is cut once its client has taken none of the waiting bytes for 60 s",
  },
  // Twice the 60 s for which most proxies reuse a connection, so that they close it first.
  FND_HTTP_KEEPALIVE_TIMEOUT: {
    default: '120s',
    defaultText: 'or `FND_HTTP_IDLE_TIMEOUT` if that is set',
    help: 'how long a connection stays open without a request. Keep it above the time for which a proxy in front reuses idle connections. 0 means no limit',
    exceeded:
      'the connection is closed. TCP keepalive also probes every client after 60 idle seconds',
  },
  FND_MAX_LOG_SIZE_BYTES: {
    aliases: ['FN_MAX_LOG_SIZE_BYTES'],
    default: '1MiB',
    help: 'output kept per call of a function, at most an eighth of `FND_LOG_MEMORY_BYTES`',
    exceeded: 'the rest is discarded, and the log says so',
  },
  FND_LOG_MEMORY_BYTES: {
    default: '16MiB',
    help: 'output of all calls that is not yet on disk',
    exceeded: 'the oldest is dropped',
  },
  FND_HISTORY_MAX_BYTES: {
    default: '256MiB',
    help: "this node's [history](../topics/monitoring.md#the-history) of calls. It must be at least 1 MiB",
    exceeded: 'the oldest is dropped',
  },
  FND_AUDIT_MAX_RECORDS: {
    default: '100000',
    help: 'records of one actor in the [audit log](../topics/access.md#the-audit-log). It must be at least 100',
    exceeded: 'its oldest is dropped',
  },
  FND_AUDIT_MAX_DAYS: {
    default: '365',
    help: 'age of an audit record, in days',
    exceeded: 'it is dropped when a later change is recorded',
  },
} satisfies Section

const logs = {
  FND_LOG_DISK_BYTES: {
    default: '1GiB',
    help: 'disk space for [function logs](../topics/logs.md#how-long-logs-are-kept) on this node, at least 1 MiB. 0 keeps them only in memory, and deletes those on disk',
  },
  FND_LOG_RETENTION: {
    default: '7d',
    help: 'how long function logs are kept; it needs a unit. 0 keeps them only in memory, and deletes those on disk',
  },
  FND_ACCESS_LOG: {
    default: 'off',
    help: 'the [access log](../topics/logs.md#access-log): `on`, `stdout` or an absolute path',
  },
} satisfies Section

const tracing = {
  OTEL_EXPORTER_OTLP_ENDPOINT: {
    help: "the collector's base URL, to which `/v1/traces` is appended. Without an endpoint, no spans are exported",
  },
  OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: {
    help: 'the full URL for spans, which is used as it is; it takes precedence over the variable without `TRACES_`',
  },
  OTEL_EXPORTER_OTLP_PROTOCOL: {
    default: 'http/protobuf',
    help: '`http/protobuf` or `http/json`. With `grpc`, fnd refuses to start',
  },
  OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: {
    help: 'the protocol for spans; it takes precedence over the variable without `TRACES_`',
  },
  OTEL_EXPORTER_OTLP_HEADERS: {
    help: '`key=value` pairs, separated by commas and percent-encoded',
  },
  OTEL_EXPORTER_OTLP_TRACES_HEADERS: {
    help: 'further headers for spans; it takes precedence over the variable without `TRACES_`',
  },
  OTEL_SERVICE_NAME: { defaultText: '`fnd`', help: "the resource's `service.name`" },
  OTEL_RESOURCE_ATTRIBUTES: {
    help: 'attributes of the resource, as `key=value` pairs like the headers. fnd sets `service.version`, `service.instance.id`, `fnd.node.id` and `fnd.node.name`',
  },
  OTEL_TRACES_SAMPLER: {
    default: 'parentbased_always_on',
    help: "`always_on`, `always_off` or `traceidratio`, each also with the prefix `parentbased_`, which follows the caller's decision",
  },
  OTEL_TRACES_SAMPLER_ARG: {
    default: '1',
    help: 'the share of traces that `traceidratio` records',
  },
  OTEL_BSP_SCHEDULE_DELAY: {
    default: '5000',
    help: 'milliseconds that a span waits for its batch to fill',
  },
  OTEL_BSP_MAX_QUEUE_SIZE: {
    default: '2048',
    help: 'spans that wait or are being sent; more are dropped',
  },
  OTEL_SDK_DISABLED: { help: '`true` turns the export off' },
  OTEL_TRACES_EXPORTER: { defaultText: '`otlp`', help: '`otlp`, or `none` to turn the export off' },
} satisfies Section

const queue = {
  FND_QUEUE_MAX_CALLS: { default: '2000000', help: 'unfinished calls', exceeded: '429' },
  FND_QUEUE_MAX_BYTES: {
    default: '4GiB',
    help: 'stored requests and responses. Results are evicted first; waiting and failed calls never are',
    exceeded: '429',
  },
  FND_QUEUE_MAX_RESULTS: {
    default: '250000',
    help: 'done and cancelled calls',
    exceeded: 'those that would expire first are deleted',
  },
  FND_QUEUE_MAX_KEYS: {
    default: '2000000',
    help: 'idempotency keys of the last day',
    exceeded: '429',
  },
  FND_QUEUE_MAX_BODY: {
    default: '32MiB',
    help: 'the body of one request or response',
    exceeded: '413; a longer response is not kept, and its attempt says so',
  },
  FND_CALLBACK_HOSTS: {
    help: 'hosts that `Fnd-Callback` may name, separated by commas: `host`, `host:port`, `*.domain`',
    exceeded: '403',
  },
} satisfies Section

const redis = {
  FND_REDIS_MAX_BYTES: {
    default: '1GiB',
    help: 'keys and values of one app',
    exceeded:
      'commands that add data fail with `-OOM`. Scripts that add data fail from 110% of the limit. Nothing is evicted',
  },
  FND_REDIS_MAX_VALUE: {
    default: '1MiB',
    help: 'one value, message or other argument. It must be at most 4 MiB',
    exceeded: 'an error reply',
  },
  FND_REDIS_MAX_SCRIPT_STEPS: {
    default: '50000000',
    help: 'Lua instructions of one script',
    exceeded: 'an error reply; the script has no effect',
  },
  FND_REDIS_MAX_SCRIPT_MEMORY: {
    default: '64MiB',
    help: 'Lua memory of one app',
    exceeded: 'an error reply; the script has no effect',
  },
  FND_REDIS_MAX_CONNECTIONS: {
    default: '10000',
    help: 'connections of one app to one node',
    exceeded: 'an error reply, and the connection is closed',
  },
  FND_REDIS_MAX_PIPELINE: {
    default: '50000',
    help: 'commands in one transaction. It also limits how many commands of one connection are executed at a time, which is never more than 256',
    exceeded: 'the transaction is refused; the rest of a pipeline waits',
  },
  FND_REDIS_MAX_BACKLOG: {
    default: '32MiB',
    help: 'output that one client has not read',
    exceeded: 'its commands wait; a subscriber gets an error and is disconnected',
  },
  FND_REDIS_LISTEN: {
    defaultText: 'a free port on 127.0.0.1',
    help: '`host:port`. A loopback address replaces the default. Any other is [an additional listener, with TLS](../topics/redis.md#connecting-from-outside)',
  },
} satisfies Section

const functions = {
  FND_MAX_TOTAL_MEMORY_BYTES: {
    aliases: ['FN_MAX_TOTAL_MEMORY_BYTES'],
    default: '0',
    help: 'the [memory](../topics/resources.md) of all instances, workers and commands together. 0 means what the machine or cgroup has available',
    exceeded:
      'idle instances are stopped, then calls wait; a function larger than the node gets 400',
  },
  FND_HOT_START_TIMEOUT_MSECS: {
    aliases: ['FN_HOT_START_TIMEOUT_MSECS'],
    default: '10000',
    help: 'milliseconds until a new instance of a function must listen, unless it has a `--start-timeout`',
    exceeded: '504',
  },
  FND_MAX_STARTS: {
    default: '0',
    help: 'instances that start at the same time. 0 means twice the number of CPUs',
    exceeded:
      'the others wait their turn. A start that has taken over 1 s holds up only the starts of its own app',
  },
  FND_SPARE_WORKERS: {
    default: '2',
    help: 'spare runtimes that are started in advance; 0 turns them off. It must be at most 64',
    exceeded: 'cold starts take longer',
  },
  FND_MAX_TMP_BYTES: {
    default: '64MiB',
    help: '`/tmp` of one instance; a web service has `--disk` instead',
    exceeded: 'the function gets `ENOSPC`',
  },
  FND_MAX_PIDS: {
    aliases: ['FN_MAX_PIDS'],
    default: '1024',
    defaultText: "or 50 in a function's container",
    help: 'processes and threads of one instance of a function; the JavaScript runtime itself uses 6 on 2 cores. If you set it, no `pids_limit` of a function can exceed it, and a web service gets ten times as many instead of 4,096. See [Limits](../topics/isolation.md#processes-and-threads)',
    exceeded: 'the function gets `EAGAIN` or crashes; outside a container, its log names the limit',
  },
  FND_MAX_OPEN_FILES: {
    aliases: ['FN_MAX_OPEN_FILES'],
    default: '1024',
    defaultText: 'or 350 in a container',
    help: "open files of one instance. With a concurrency above 100, an instance gets at least 3.5 files for each concurrent call, including the [extra requests](../topics/services.md#streams-and-long-requests) of a web service. A service that [holds state](../topics/databases.md) gets at least 65,536. No instance gets more than fnd's own hard limit",
    exceeded:
      'the function gets `EMFILE`; if it prints that error or calls hang, its log names the limit',
  },
  FND_ALLOW_HOST: {
    help: 'what new apps may [reach of the host](../topics/isolation.md#reaching-the-host), such as `5432,metadata` or `all`',
  },
  FND_SHARED_PATHS: {
    help: 'further files and directories of the host that every instance outside a container can read, separated by commas. See [Isolation](../topics/isolation.md#sharing-further-paths)',
  },
  FND_REQUIRE_ISOLATION: {
    default: 'off',
    help: 'functions run only where namespaces isolate them',
    exceeded: 'fnd refuses to start, and says what is missing',
  },
} satisfies Section

const docker = {
  FND_DOCKER_HOST: {
    aliases: ['DOCKER_HOST'],
    default: 'unix:///var/run/docker.sock',
    help: '`unix:///path`, `tcp://host:port`, or `none` to use no daemon',
  },
  FND_DOCKER_TIMEOUT: {
    default: '30s',
    help: 'time that the daemon has for a request, from 30s to 10m; raise it on a slow server. Shorter deadlines grow in proportion: a daemon counts as down if a ping takes a tenth of this time',
  },
  DOCKER_CONFIG: { defaultText: '`~/.docker`', help: "the directory of Docker's `config.json`" },
  DOCKER_TLS_VERIFY: { default: 'off', help: 'connect to a `tcp://` daemon over TLS' },
  DOCKER_CERT_PATH: {
    defaultText: '`DOCKER_CONFIG`',
    help: 'the directory of `ca.pem`, `cert.pem` and `key.pem` for the daemon; setting it turns TLS on',
  },
  FND_HOT_PULL_TIMEOUT_MSECS: {
    aliases: ['FN_HOT_PULL_TIMEOUT_MSECS'],
    default: '600000',
    help: 'milliseconds that a pull may take; then 504',
  },
  FND_DOCKER_AUTH: {
    aliases: ['FN_DOCKER_AUTH'],
    help: "registry credentials, as the text of a Docker configuration file. An app's credentials override them, and they override `config.json` in `DOCKER_CONFIG`. Credential helpers are supported",
  },
  FND_FREEZE_IDLE_MSECS: {
    aliases: ['FN_FREEZE_IDLE_MSECS'],
    default: '-1',
    help: 'an idle container is paused after this many milliseconds, unless the function sets `--pause-after-ms`. -1 means never',
  },
  FND_NETWORK_POOL_SIZE: {
    default: '2',
    help: 'network namespaces created in advance, to speed up starts; 0 turns them off. It must be at most 100',
  },
  FND_DOCKER_NETWORKS: {
    aliases: ['FN_DOCKER_NETWORKS'],
    defaultText: "Docker's bridge",
    help: 'networks, separated by spaces or commas; each container gets the least used one',
  },
  FND_IOFS_PATH: {
    aliases: ['FN_IOFS_PATH'],
    defaultText: 'the data directory',
    help: 'where socket directories are created',
  },
  FND_IOFS_DOCKER_PATH: {
    aliases: ['FN_IOFS_DOCKER_PATH'],
    defaultText: '`FND_IOFS_PATH`',
    help: "the path of `FND_IOFS_PATH` on the daemon's host, if fnd runs in a container",
  },
  FND_IMAGE_ENABLE_VOLUME: {
    aliases: ['FN_IMAGE_ENABLE_VOLUME'],
    default: 'off',
    help: 'accept functions whose images declare volumes, instead of returning 400',
  },
  FND_MAX_IMAGE_BYTES: {
    aliases: ['FN_IMAGE_CLEAN_MAX_SIZE'],
    default: '0',
    help: 'images that fnd pulled are removed above this, the least recently used first; shared layers count for each image. 0 means no limit',
  },
  FND_IMAGE_CLEAN_EXEMPT_TAGS: {
    aliases: ['FN_IMAGE_CLEAN_EXEMPT_TAGS'],
    help: 'images, separated by commas, that are never removed',
  },
  FND_DOCKER_LOAD_FILE: {
    aliases: ['FN_DOCKER_LOAD_FILE'],
    help: 'an archive of images that is loaded at the start',
  },
  FND_CONTAINER_LABEL_TAG: {
    aliases: ['FN_CONTAINER_LABEL_TAG'],
    help: 'value of the label `fn-agent-classifier` on every container',
  },
  FND_DISABLE_UNPRIVILEGED_CONTAINERS: {
    aliases: ['FN_DISABLE_UNPRIVILEGED_CONTAINERS'],
    default: 'off',
    help: "containers run as the image's user with Docker's own capabilities, instead of uid 1000 without capabilities",
  },
  FND_FORBID_CONTAINER_ROOT: {
    default: 'off',
    help: 'no container [runs as root](../topics/containers.md#privileges)',
  },
  FND_DISABLE_READONLY_ROOTFS: {
    aliases: ['FN_DISABLE_READONLY_ROOTFS'],
    default: 'off',
    help: 'containers may write to their root',
  },
  FND_MAX_FS_SIZE_MB: {
    aliases: ['FN_MAX_FS_SIZE_MB'],
    default: '0',
    help: "size of a container's root; the daemon's storage must have quotas. 0 means no limit",
  },
  FND_MAX_TMPFS_INODES: {
    aliases: ['FN_MAX_TMPFS_INODES'],
    default: '0',
    help: 'files in `/tmp` of a container. 0 means no limit',
  },
  FND_MAX_LOCKED_MEMORY: {
    aliases: ['FN_MAX_LOCKED_MEMORY'],
    default: '65536',
    help: 'bytes that a container may lock. Unless you set it, a service may lock 8 MiB, or what its `ulimits` ask for',
  },
  FND_MAX_SERVICE_PIDS: {
    default: '16384',
    help: 'the highest `pids_limit`, also outside containers. If you set only `FND_MAX_PIDS`, it is ten times that',
  },
  FND_MAX_SERVICE_OPEN_FILES: {
    default: '1048576',
    help: "the most open files that a service's container can get, also with `ulimits`",
  },
  FND_MAX_PENDING_SIGNALS: {
    aliases: ['FN_MAX_PENDING_SIGNALS'],
    default: '5000',
    help: 'pending signals of a container',
  },
  FND_MAX_MESSAGE_QUEUE: {
    aliases: ['FN_MAX_MESSAGE_QUEUE'],
    default: '819200',
    help: "bytes of a container's POSIX message queues",
  },
} satisfies Section

const legacy = {
  FND_V1_DIALECT: {
    default: 'auto',
    defaultText: 'or `iron` with a JWT key',
    help: '`fn`, `iron` or `auto`: the [dialect](../fn/api-v1.md#dialects) of API v1',
  },
  FND_JWT_AUTH_KEY: {
    aliases: ['JWT_AUTH_KEY'],
    help: 'JWTs signed with this key authorise requests to `/v1`',
  },
  FND_LOG_METRICS: {
    default: 'off',
    help: "write IronFunctions' metric lines to stderr for each call",
  },
} satisfies Section

const client = {
  FND_URL: {
    aliases: ['FN_API_URL'],
    flag: '--url',
    default: 'http://127.0.0.1:8080',
    help: "the server's URL",
  },
  FND_TOKEN: {
    aliases: ['FN_TOKEN'],
    flag: '--token',
    defaultText: 'the `admin.token` of a server of the same user on this machine',
    help: 'the admin token, or [another token](../topics/access.md)',
  },
  FND_CONTEXT: {
    flag: '--context',
    defaultText: 'the current one',
    help: 'the [context](../topics/projects.md#which-server-a-command-uses) that supplies the URL, token and CA',
  },
  FND_CA: {
    defaultText: "the system's",
    help: 'CAs to trust for `https://`, in PEM; the `_FILE` form takes a path',
  },
  FND_ALLOW_HTTP: {
    default: 'off',
    help: 'send tokens to other machines over [plain HTTP](../topics/projects.md#a-server-without-https)',
  },
} satisfies Section

export const variableSections = {
  server,
  tls,
  cluster,
  limits,
  logs,
  tracing,
  queue,
  redis,
  functions,
  docker,
  legacy,
  client,
}

export type VariableName = RowName<typeof variableSections>

export const variables = joinSections<VariableName, Variable>(variableSections)

/** Returns all names of a variable, in the order in which they apply. */
export function namesOf(name: VariableName): string[] {
  return [name, ...(variables[name].aliases ?? [])]
}

/** Returns `''` if the variable has no constant default. */
export function defaultOf(name: VariableName): string {
  return variables[name].default ?? ''
}
