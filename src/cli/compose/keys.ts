/**
 * What fnd does with each key of the Compose specification. `check-keys.ts` enforces this table,
 * and `npm run docs` makes docs/reference/compose-keys.md of it.
 *
 * A row covers the keys that its name lists. `*` stands for a name that the user chooses, and the
 * items of a list have the list's own key. A key without rows below it is judged as a whole.
 */

export interface KeyRow {
  /** `warned` is ignored too, but the deploy says so. */
  readonly verdict: 'applied' | 'ignored' | 'warned' | 'refused'
  /** The effect, the reason, or what to do instead. */
  readonly text: string
  /**
   * Values that only ask for what fnd does anyway, and so cause no warning or refusal. `false` and
   * empty values always count as such.
   */
  readonly except: readonly string[]
}

const row =
  (verdict: KeyRow['verdict']) =>
  (text: string, ...except: string[]): KeyRow => ({ verdict, text, except })
const [applied, ignored, warned, refused] = [
  row('applied'),
  row('ignored'),
  row('warned'),
  row('refused'),
]

const below = applied('see the keys below it')
const ofHost = 'a service gets nothing of its host; remove the key, or run this service outside fnd'
const prebuild = 'build the image yourself, and name it in `image`'
const noModels = refused('fnd runs only containers; run it as a service with an `image`')
const noLabels = ignored('nothing in fnd reads them')

const top = {
  name: applied('names the app, unless `--app` or `COMPOSE_PROJECT_NAME` does'),
  'services services.*': applied('each becomes a service of the app'),
  'include include.path include.env_file include.project_directory': applied('reads local files'),
  'x-fnd': applied('holds [settings of the app](../topics/compose.md#settings-of-fnd)'),
  version: ignored('it is obsolete in Compose too'),
  models: noModels,
  'volumes volumes.* volumes.*.name': applied('each becomes a volume of the app'),
  'volumes.*.external': warned(
    "fnd has its own volumes, which begin without the data of Docker's; see `fnd volumes cp`",
  ),
  'volumes.*.driver volumes.*.driver_opts': refused(
    "a volume is a directory in fnd's data; remove the key, and copy the files in with `fnd volumes cp`",
    'local',
  ),
  'secrets secrets.* secrets.*.file secrets.*.environment': applied(
    'the text is stored as a secret of each service that lists it',
  ),
  'configs configs.* configs.*.file configs.*.content configs.*.environment': applied(
    'the file is uploaded, or stored as a secret if it has the value of a variable',
  ),
  'secrets.*.external secrets.*.name configs.*.external configs.*.name': applied(
    'an external one is the secret of that name, from `fnd secrets set`',
  ),
  'secrets.*.driver secrets.*.driver_opts secrets.*.template_driver configs.*.template_driver':
    refused('fnd has no such drivers; use `file` or `environment`'),
  'volumes.*.labels secrets.*.labels configs.*.labels networks.*.labels': noLabels,
  'networks networks.* networks.*.name': applied(
    'only services that [share a network](../topics/compose.md#networks) reach each other',
  ),
  'networks.*.attachable': ignored("containers outside this app cannot join the app's networks"),
  'networks.*.driver_opts': ignored(
    'fnd sets up the network. Turning off `enable_icc` or `enable_ip_masquerade` is refused',
  ),
  'networks.*.ipam networks.*.enable_ipv4 networks.*.enable_ipv6': ignored(
    'fnd chooses the addresses',
  ),
  'networks.*.internal': applied(
    'a service that has only such networks reaches nothing outside them',
  ),
  'networks.*.external': warned('the names of containers outside this app do not resolve'),
  'networks.*.driver': refused(
    "a service cannot join the host's network; remove the key",
    'bridge',
    'overlay',
  ),
}

const service = {
  image: applied('the image is pinned to its digest. It may be one that another service builds'),
  pull_policy: applied(
    'with `always` or a period, each deploy follows the tag. `never` asks no registry',
  ),
  'command entrypoint user working_dir stop_signal': applied('as in Compose'),
  stop_grace_period: applied('sets `stop_timeout`'),
  init: applied('as in Compose'),
  'tty stdin_open': applied('they keep a shell running. For a shell of your own, use `fnd enter`'),
  'environment env_file env_file.path env_file.required env_file.format': applied(
    'they become [config and secrets](../topics/compose.md#variables-and-secrets)',
  ),
  'extends extends.service extends.file profiles': applied('as in Compose'),
  'depends_on depends_on.* depends_on.*.condition depends_on.*.required': applied(
    'sets [the order of starts](../topics/compose.md#order-and-restarts)',
  ),
  'depends_on.*.restart': ignored('a service restarts only when it has changed itself'),
  restart: applied(
    'decides whether exit code 0 [finishes a service](../topics/compose.md#order-and-restarts)',
  ),
  'healthcheck healthcheck.test healthcheck.disable': applied('sets `health_command`'),
  'healthcheck.interval healthcheck.timeout healthcheck.retries healthcheck.start_period': applied(
    'they set the timing of the health command, and may lengthen `start_timeout`',
  ),
  'healthcheck.start_interval': ignored('fnd chooses the interval during a start'),
  'x-fnd': applied('holds [settings of the service](../topics/compose.md#settings-of-fnd)'),
  labels: applied(
    'a public service is refused if they hold an access rule for Traefik or Caddy. Others are ignored',
  ),
  'label_file annotations': noLabels,
  logging: ignored('the output goes to `fnd logs`'),
  'attach develop': ignored('they are for work at a terminal'),
  pull_refresh_after: ignored('only a deploy looks for a newer image'),
  platform: warned("the image must fit the server's architecture"),
  'pre_start post_start pre_stop': refused(
    'fnd runs no hooks; move the command into the entry point, or into a service that runs once',
  ),
  'provider models': noModels,
}

const network = {
  'ports ports.target ports.host_ip ports.protocol': applied(
    'they decide [what is public](../topics/compose.md#what-is-public)',
  ),
  'ports.published ports.name ports.mode ports.app_protocol': ignored(
    "visitors arrive at fnd's own ports, by host name; `x-fnd.publish` opens others",
  ),
  expose: ignored('the other services reach every TCP port'),
  hostname: applied(
    'sets [the host name](../topics/compose.md#host-names), which the other services resolve',
  ),
  'networks networks.*': applied('sets `networks`, and `outbound` if all of them are internal'),
  'container_name links networks.*.aliases': applied(
    'they give the service further names in all its networks',
  ),
  'networks.*.ipv4_address networks.*.ipv6_address networks.*.link_local_ips': refused(
    'fnd chooses the addresses; remove the key, and connect by the name of the service',
  ),
  'networks.*.interface_name networks.*.driver_opts networks.*.priority networks.*.gw_priority':
    ignored('a container has one interface'),
  'mac_address networks.*.mac_address domainname': warned('fnd sets up the network'),
  'dns dns_opt dns_search': warned("containers use the name servers of the node's Docker daemon"),
  extra_hosts: applied('`host-gateway` is left out with a warning, and an address is refused'),
  external_links: refused('other containers cannot be reached; add them to this file'),
  network_mode: refused(
    'each service has a network of its own; remove the key, and list its web port in `ports`',
    'bridge',
    'default',
  ),
}

const mounts = {
  'volumes volumes.type volumes.source volumes.target volumes.read_only': applied(
    'each becomes [a volume or an upload](../topics/compose.md#mounts). Paths of the host are refused',
  ),
  'volumes.bind volumes.volume': below,
  'volumes.bind.create_host_path': applied('with `false`, a missing folder is refused'),
  'volumes.consistency volumes.bind.propagation volumes.bind.recursive volumes.bind.selinux':
    ignored('no folder of the host is mounted'),
  'volumes.volume.labels': noLabels,
  'volumes.volume.nocopy': ignored("a new volume always begins with the image's files"),
  'volumes.volume.subpath': refused('a volume is mounted whole; use a volume for each part'),
  'volumes.image': refused('an image cannot be mounted; copy its files in a Dockerfile'),
  volumes_from: refused('name the volumes, and list them in both services'),
  tmpfs: applied('mounts a directory in memory, with the options after its path'),
  'volumes.tmpfs volumes.tmpfs.size volumes.tmpfs.mode': applied(
    'as in Compose. A size is rounded up to MiB',
  ),
  'secrets secrets.source secrets.target configs configs.source configs.target': applied(
    'each is a read-only file',
  ),
  'secrets.uid secrets.gid secrets.mode configs.uid configs.gid configs.mode': applied(
    'they set the owner and mode of the file, whatever its source',
  ),
}

const build = {
  'build build.context build.dockerfile build.dockerfile_inline build.args build.target': applied(
    'each deploy builds on your machine, once for all services with the same build. The context must be a local folder',
  ),
  'build.secrets build.secrets.source build.secrets.target': applied(
    'sets `build_secrets`. A variable must come from your environment, not from `.env`',
  ),
  'build.secrets.uid build.secrets.gid build.secrets.mode': ignored('the Dockerfile sets them'),
  'build.cache_from build.cache_to': ignored("the build uses your daemon's cache"),
  'build.labels build.tags build.provenance build.sbom': ignored('fnd names and stores the image'),
  'build.platforms': ignored("the image is built for the server's architecture"),
  'build.no_cache build.no_cache_filter': warned('to build every step, pass `--no-cache`'),
  'build.pull': warned('to update a base image, run `docker pull`'),
  'build.network': applied("the build has your daemon's network, so `none` is refused"),
  'build.shm_size build.ulimits build.isolation': warned("the build has your daemon's defaults"),
  'build.additional_contexts build.ssh build.extra_hosts build.entitlements build.privileged':
    refused(prebuild),
}

const resources = {
  'deploy deploy.resources deploy.resources.limits deploy.resources.reservations': below,
  'mem_limit deploy.resources.limits.memory': applied(
    'sets `memory`. Without it, there is no limit',
  ),
  'cpus deploy.resources.limits.cpus': applied('sets `cpus`'),
  'scale deploy.replicas': applied('sets `instances`. With 0, the service is left out'),
  shm_size: applied(
    '`/dev/shm` has the size of the memory limit, or else this one, but at least 512 MiB',
  ),
  'mem_reservation deploy.resources.reservations.memory deploy.resources.reservations.cpus':
    ignored('fnd places a service by what it uses'),
  'mem_swappiness memswap_limit oom_kill_disable oom_score_adj': ignored(
    'fnd decides what gives way when memory is short',
  ),
  'cpu_count cpu_percent cpu_shares cpu_quota cpu_period cpu_rt_period cpu_rt_runtime cpuset':
    warned('limit the CPU with `cpus`'),
  'pids_limit deploy.resources.limits.pids ulimits': applied(
    "they apply up to [the node's maximum](../topics/containers.md#processes-and-ulimits)",
  ),
  'sysctls blkio_config storage_opt': warned("the node's own limits apply"),
  'deploy.labels': noLabels,
  'deploy.update_config deploy.rollback_config': applied(
    'only `order`: with `stop-first` in either, two versions never run at once',
  ),
  'deploy.endpoint_mode deploy.placement': ignored(
    'they are for Swarm, and fnd has its own placement',
  ),
  'deploy.restart_policy deploy.restart_policy.condition': applied('as `restart`'),
  'deploy.restart_policy.delay deploy.restart_policy.max_attempts deploy.restart_policy.window':
    ignored('fnd restarts a service for as long as it fails, with growing pauses'),
  'deploy.mode': refused('set `deploy.replicas`, or `run_once` under `x-fnd`', 'replicated'),
}

const privileges = {
  'privileged devices device_cgroup_rules gpus use_api_socket credential_spec': refused(ofHost),
  'deploy.resources.reservations.devices deploy.resources.reservations.generic_resources':
    refused(ofHost),
  'pid ipc uts userns_mode cgroup cgroup_parent': refused(ofHost, 'private', 'shareable'),
  'runtime isolation': refused(
    "containers run on the daemon's default runtime; remove the key",
    'runc',
    'default',
  ),
  cap_add: applied(
    'it may name [those that every service has](../topics/containers.md#privileges). `IPC_LOCK`, `SYS_NICE`, `SYS_RESOURCE`, `NET_RAW`, `MKNOD`, `AUDIT_WRITE` and `SETFCAP` are left out with a warning, and others are refused',
  ),
  cap_drop: applied('as in Compose: the service loses those that `cap_add` does not name'),
  security_opt: applied(
    "every service has `no-new-privileges` and the daemon's default profiles. An option that lifts them is left out with a warning, and another profile or label is refused",
  ),
  read_only: applied('as in Compose: the container can write only to its mounts'),
  group_add: refused('name the group in `user`, or add the user to it in the image'),
}

/** The keys of all sections but `top` are those of a service. */
export const keySections: Readonly<Record<string, Readonly<Record<string, KeyRow>>>> = {
  top,
  service,
  network,
  mounts,
  build,
  resources,
  privileges,
}

/** By the full key, such as `services.*.build.args`. */
export const keyRows: ReadonlyMap<string, KeyRow> = new Map(
  Object.entries(keySections).flatMap(([section, rows]) =>
    Object.entries(rows).flatMap(([keys, one]) =>
      keys.split(' ').map(key => [section === 'top' ? key : `services.*.${key}`, one] as const),
    ),
  ),
)
