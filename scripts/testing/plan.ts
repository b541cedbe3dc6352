/** What CI runs for every commit, how long that should take, and which files need special care. */

/**
 * The system tests and outside suites of every run. All others rotate. While a feature is being
 * built, its folder of cases belongs here from the commit with which it passes.
 */
export const inEveryRun: Readonly<Record<string, readonly string[]>> = {
  'both promises': ['test/system/upgrade/promises-last.test.ts', 'shared/released'],
  'an upgrade from the last release': [
    'test/system/upgrade/last-release.test.ts',
    'test/system/upgrade/containers.test.ts',
    'test/system/upgrade/compose-mounts.test.ts',
  ],
  'closed defaults': ['shared/faults/closed', 'shared/faults/closed/open-host'],
  Docker: ['test/system/docker/stack.test.ts', 'test/system/docker/survivors.test.ts'],
  systemd: ['test/system/service/service.test.ts'],
  'the sandbox': ['test/system/functions/hostile.test.ts'],
  'the firewall': [
    'test/system/network/apart.test.ts',
    'test/system/network/udp.test.ts',
    'test/system/closed/host.test.ts',
  ],
  volumes: [
    'test/system/docker/service-volumes.test.ts',
    'test/system/cluster/volume-failover.test.ts',
  ],
  'random commands': ['test/system/operator/short-run.test.ts'],
  backups: ['test/system/offsite/offsite.test.ts'],
  'the console': ['test/system/console/console.test.ts'],
  'a recipe': ['test/system/recipes/postgresql.test.ts'],
}

/**
 * The rest is split into this many parts, and the commit chooses one of them. The tests of the
 * changed folders may take as long as one more part.
 */
export const partCount = 20

/** For each folder of `src`, the slow tests whose name contains one of these words. */
export const testsOfFolder: Readonly<Record<string, readonly string[]>> = {
  'access-log': ['clients/proxies', 'faults/everyday'],
  api: ['system/access/', 'cluster/tokens', 'long/fuzz-api', 'faults/input', 'shared/cases'],
  'api/deploy-records': [
    'compose/rollback',
    'compose/undo-release',
    'faults/releases',
    'faults/sequences',
  ],
  'api/deploy': ['compose/overlaps', 'faults/deploys', 'faults/releases'],
  'api/projects': ['long/projects', 'docker/projects', 'manual/staging'],
  backup: ['cluster/restore-faults', 'manual/recovery', 'restore-released', 'faults/data'],
  'backup/one-app': ['manual/rename'],
  base: ['system/injection/', 'faults/containment'],
  bundler: ['system/node/samples', 'long/forms', 'long/platforms', 'shared/zoo', 'windows/client'],
  cli: ['system/cli/', 'system/client.', 'manual/commands', 'system/guide', 'faults/daily'],
  'cli/compose': ['system/compose/', 'shared/compose', 'faults/compose', 'faults/meaning'],
  'cli/apps/volumes': ['windows/client'],
  'cli/deploy/build': ['node/prebuilt-addons'],
  'cli/deploy': ['docker/builds', 'docker/deploy-image', 'compose/overlaps', 'faults/deploys'],
  'cli/service': ['system/service/', 'upgrade/way-back'],
  cluster: ['cluster/members', 'cluster/join-machines', 'cluster/wiped', 'upgrade/floor'],
  compat: ['docker/v1-images', 'docker/formats'],
  config: ['faults/input'],
  console: ['system/console/'],
  exec: ['system/functions/', 'faults/services', 'faults/starts'],
  'exec/process/namespaces': ['system/tools/'],
  'exec/docker': ['system/docker/', 'faults/containers', 'faults/hosts'],
  gateway: ['system/clients/', 'upgrade/same-calls', 'long/fuzz-calls', 'faults/http'],
  health: ['cluster/status', 'service/doctor', 'functions/doctor'],
  history: ['console/app'],
  http: ['system/clients/', 'upgrade/same-calls', 'long/gigabyte', 'faults/http', 'faults/edge'],
  keys: ['access/rotation'],
  lb: ['chaos/calls', 'long/balancer-model', 'long/herd', 'faults/scaling'],
  linux: ['system/linux/', 'system/network/'],
  logs: ['system/node/addons', 'faults/everyday', 'manual/disk'],
  metrics: ['service/alerts', 'service/dashboard'],
  model: ['upgrade/last-release', 'upgrade/next-version', 'compose/reference'],
  network: [
    'system/network/',
    'system/closed/',
    'docker/direct-path',
    'docker/any-port',
    'compose/dns-server',
    'groups/mongodb',
    'upgrade/names',
    'upgrade/host-access',
    'faults/apart',
    'faults/network',
  ],
  node: ['cluster/starting', 'cluster/drill', 'faults/production'],
  offsite: ['system/offsite/', 'upgrade/offsite', 'faults/offsite'],
  ports: ['private-ports', 'docker/any-port', 'published', 'faults/databases'],
  processes: ['cluster/processes', 'docker/enter', 'compose/life', 'faults/background'],
  queue: ['chaos/queue', 'long/queue-model', 'long/fairness', 'faults/calls'],
  raft: ['shared/raft', 'long/sim', 'chaos/faults'],
  redis: ['system/redis/', 'shared/redis/', 'chaos/redis'],
  rollout: ['cluster/rollouts', 'system/groups/', 'faults/deploys'],
  runtime: [
    'system/on-node/',
    'upgrade/same-calls',
    'shared/zoo',
    'system/node/',
    'long/forms',
    'functions/languages',
    'functions/packages',
    'shared/apps',
  ],
  status: ['cluster/status'],
  store: [
    'system/store/',
    'long/sim',
    'long/store-crash',
    'cluster/full-disk',
    'cluster/recover',
    'upgrade/promises',
    'upgrade/migration',
  ],
  systemd: ['system/service/'],
  tls: ['system/tls/', 'recipes/domain'],
  tracing: [],
  uptime: ['cluster/uptime', 'faults/uptime'],
  'volumes/sync': ['wanted-files', 'compose/mounts', 'compose/layout', 'faults/sequences'],
  volumes: ['volume', 'system/btrfs/', 'system/groups/', 'manual/rescue', 'long/sim'],
  webhook: ['cluster/webhook', 'recipes/alerts'],
  wire: ['upgrade/promises', 'system/client.'],
}

/** Seconds on two idle cores. Going over a budget prints a warning, and never fails a run. */
export const budgets = {
  quick: { setup: 20, source: 240, smoke: 40, total: 5 * 60 },
  ci: { setup: 60, checks: 120, binary: 600, everyRun: 540, rotating: 390, total: 40 * 60 },
} as const

/** These tests inject faults against Raft's real timeouts, so no other cluster runs beside them. */
export const sensitiveFiles = /^test\/system\/chaos\/[^/]+$/

/** These tests use one core and no cluster. */
export const computingFiles =
  /^test\/system\/(store\/|long\/(sim|store-crash|forms|platforms|\w+-model)\.)/

/** Functions run in the sandbox only under root, so these tests also run as system tests. */
export const sandboxedFiles = new RegExp(
  '^test/(exec/service/disk|' +
    'e2e/(bad-jobs|errors|instances|life|limits|listener|odd-bundles|recall|samples|slices))\\.',
)

/**
 * Chromium aborts its requests whenever another test adds a network interface, and the apps of the
 * recipes and the Node samples must not reach the internet. The tests in `closed` give their
 * stand-ins real addresses. Those of the manual keep the host closed, and their rules would also
 * apply to another test's volume of the same name, which has the same uid. The recipe for a domain
 * boots a machine without a network.
 */
export const ownNetworkFiles = new RegExp(
  '^test/system/((tools|node|compose|console|clients|closed|manual)/|' +
    '(guide|docs)\\.|windows/client|recipes/(?!domain))',
)

/** These measure the memory of their process, which the heap of earlier files would distort. */
export const unbatchedFiles: readonly string[] = [
  'test/exec/process/hostile.test.ts',
  'test/lb/load-reporter.test.ts',
]
