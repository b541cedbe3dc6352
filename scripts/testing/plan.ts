/** What CI runs for every commit, how long that should take, and which files need special care. */

/**
 * The system tests and outside suites of every change of code. While a feature is being built, its
 * folder of cases belongs here from the commit with which it passes.
 */
export const inEveryRun: Readonly<Record<string, readonly string[]>> = {
  'both promises': ['test/system/upgrade/promises-last.test.ts', 'shared/released'],
  'an upgrade from the last release': ['test/system/upgrade/last-release.test.ts'],
  'closed defaults': ['shared/faults/closed', 'shared/faults/closed/open-host'],
  'handlers and their processes': ['shared/faults/handlers'],
  'data that is kept': ['shared/faults/kept'],
  'releases and rollbacks': ['shared/faults/undo'],
  'the sandbox': ['test/system/functions/hostile.test.ts'],
  'the firewall': ['test/system/network/udp.test.ts', 'test/system/closed/host.test.ts'],
  'containers with volumes': ['test/system/docker/service-volumes.test.ts'],
}

/** All other binary and slow tests are split into this many parts, and the commit chooses one. */
export const partCount = 24

/**
 * For each folder of `src`, the binary and slow tests whose name contains one of these words. The
 * binary tests in the folder of `test` with the same name need no entry.
 */
export const testsOfFolder: Readonly<Record<string, readonly string[]>> = {
  'access-log': ['clients/proxies', 'faults/everyday'],
  api: [
    'test/e2e/refusals',
    'test/e2e/admin-address',
    'cluster-e2e/admin-model',
    'system/access/',
    'cluster/tokens',
    'long/fuzz-api',
    'faults/input',
    'shared/cases',
  ],
  'api/releases': [
    'long/failed-deploys',
    'test/deploy/',
    'operator/short-run',
    'compose/rollback',
    'compose/undo-release',
    'faults/releases',
    'faults/sequences',
  ],
  'api/deploy': [
    'test/deploy/',
    'operator/short-run',
    'compose/overlaps',
    'faults/deploys',
    'faults/releases',
  ],
  'api/projects': ['long/projects', 'docker/projects', 'manual/staging', 'node/service-runtimes'],
  backup: [
    'store/damage/rows',
    'deploy/backups',
    'cluster/restore-faults',
    'manual/recovery',
    'restore-released',
    'faults/data',
  ],
  'backup/one-app': ['manual/rename'],
  base: ['system/injection/', 'faults/containment'],
  bundler: [
    'test/deploy/',
    'e2e/odd-bundles',
    'system/node/samples',
    'long/forms',
    'long/platforms',
    'shared/zoo',
    'windows/client',
  ],
  cli: [
    'test/deploy/',
    'system/cli/',
    'system/client.',
    'manual/commands',
    'system/guide',
    'faults/daily',
  ],
  'cli/compose': [
    'upgrade/compose-mounts',
    'system/compose/',
    'shared/compose',
    'faults/compose',
    'faults/meaning',
  ],
  'cli/apps/volumes': ['windows/client'],
  'cli/deploy/build': ['node/prebuilt-addons'],
  'cli/deploy': [
    'long/failed-deploys',
    'operator/short-run',
    'docker/builds',
    'docker/deploy-image',
    'compose/overlaps',
    'faults/deploys',
  ],
  'cli/service': ['system/service/', 'upgrade/way-back'],
  cluster: [
    'test/cluster-e2e/',
    'cluster/members',
    'cluster/join-machines',
    'cluster/wiped',
    'upgrade/floor',
  ],
  compat: ['docker/v1-images', 'docker/formats'],
  config: ['faults/input'],
  console: ['system/console/'],
  exec: ['test/e2e/', 'system/functions/', 'faults/services', 'faults/starts'],
  'exec/pool': ['rollout/sim'],
  'exec/process/namespaces': ['system/tools/'],
  'exec/docker': ['upgrade/containers', 'system/docker/', 'faults/containers', 'faults/hosts'],
  gateway: [
    'test/e2e/',
    'cluster-e2e/routing',
    'system/clients/',
    'upgrade/same-calls',
    'long/fuzz-calls',
    'faults/http',
  ],
  health: ['cluster/status', 'service/doctor', 'functions/doctor'],
  history: ['console/app'],
  http: [
    'test/e2e/',
    'system/clients/',
    'upgrade/same-calls',
    'long/gigabyte',
    'faults/http',
    'faults/edge',
  ],
  keys: ['access/rotation'],
  lb: [
    'cluster-e2e/routing',
    'cluster-e2e/affinity',
    'cluster-e2e/scale',
    'chaos/calls',
    'long/balancer-model',
    'long/herd',
    'faults/scaling',
  ],
  linux: ['system/linux/', 'system/network/'],
  logs: ['e2e/logs', 'e2e/syslog', 'system/node/addons', 'faults/everyday', 'manual/disk'],
  metrics: ['cluster-e2e/monitoring', 'service/alerts', 'service/dashboard'],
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
  node: [
    'test/e2e/',
    'test/cluster-e2e/',
    'cluster/starting',
    'cluster/drill',
    'faults/production',
  ],
  offsite: ['system/offsite/', 'upgrade/offsite', 'faults/offsite', 'faults/reporting'],
  ports: [
    'recipes/postgresql',
    'private-ports',
    'docker/any-port',
    'published',
    'faults/databases',
  ],
  processes: ['cluster/processes', 'docker/enter', 'compose/life', 'faults/background'],
  queue: [
    'e2e/queue',
    'e2e/schedules',
    'chaos/queue',
    'long/queue-model',
    'long/fairness',
    'faults/calls',
  ],
  raft: ['test/cluster-e2e/', 'shared/raft', 'long/sim', 'chaos/faults'],
  redis: ['system/redis/', 'shared/redis/', 'chaos/redis'],
  rollout: ['rollouts', 'system/groups/', 'faults/deploys'],
  runtime: [
    'test/e2e/',
    'node/functions-on-node',
    'system/on-node/',
    'upgrade/same-calls',
    'shared/zoo',
    'system/node/',
    'long/forms',
    'functions/languages',
    'functions/packages',
    'functions/handler-life',
    'functions/own-process',
    'shared/apps',
  ],
  status: ['cluster/status'],
  store: [
    'test/cluster-e2e/',
    'system/store/',
    'redis/replication/keys',
    'long/sim',
    'long/store-crash',
    'cluster/full-disk',
    'cluster/recover',
    'upgrade/promises',
    'upgrade/migration',
    'upgrade/under-load',
  ],
  systemd: ['system/service/'],
  tls: ['system/tls/', 'recipes/domain'],
  tracing: ['faults/reporting'],
  uptime: ['cluster/uptime', 'faults/uptime'],
  'volumes/sync': [
    'wanted-files',
    'files-cluster',
    'compose/mounts',
    'compose/layout',
    'faults/sequences',
  ],
  volumes: [
    'volume',
    'system/postgres/',
    'system/btrfs/',
    'system/groups/',
    'manual/rescue',
    'long/sim',
  ],
  webhook: ['cluster/webhook', 'recipes/alerts'],
  wire: ['upgrade/promises', 'system/client.'],
}

/** The same for the paths outside `src` that begin like this. */
export const testsOfPath: Readonly<Record<string, readonly string[]>> = {
  '.github/': ['workflow'],
  'CHANGELOG.md': ['shared/released'],
  'build.ts': ['test:install', 'system/windows/', 'system/client.'],
  'docs/guide/': ['system/guide'],
  'docs/topics/clusters.md': ['cli/scale-script'],
  'examples/': ['docs-examples'],
  'package-lock.json': ['test:install', 'shared/zoo'],
  'packaging/': ['test:install', 'system/service/'],
  'scripts/build/': ['test:install', 'mac-signature', 'system/windows/'],
}

/** Seconds on two cores. Going over a budget prints a warning, and never fails a run. */
export const budgets = {
  quick: 4 * 60,
  ci: 25 * 60,
  /**
   * What the jobs of an ordinary run may take by their recorded times. The rest of `ci` is for the
   * setup, and for a slow machine, which takes up to 1.7 times as long.
   */
  ciJobs: 14 * 60,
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
 * boots a machine without a network. The upgrade by the changelog uses fixed addresses and ports.
 */
export const ownNetworkFiles = new RegExp(
  '^test/system/((tools|node|compose|console|clients|closed|manual)/|' +
    '(guide|docs)\\.|windows/client|upgrade/changelog|recipes/(?!domain))',
)

/** These measure the memory of their process, which the heap of earlier files would distort. */
export const unbatchedFiles: readonly string[] = [
  'test/exec/process/hostile.test.ts',
  'test/lb/load-reporter.test.ts',
]

/**
 * These need no binary, but each costs over five seconds of CPU time. They run with the binary
 * tests, and so in CI when their folder has changed.
 */
export const costlyFiles: readonly string[] = [
  'test/deploy/live/broken-pages.test.ts',
  'test/deploy/live/crashes.test.ts',
  'test/deploy/live/declared.test.ts',
  'test/deploy/live/renames.test.ts',
  'test/deploy/service-wording.test.ts',
  'test/exec/docker/formats-hot.test.ts',
  'test/exec/process/process.test.ts',
  'test/logs/runtime-gaps.test.ts',
  'test/node/functions-on-node.test.ts',
  'test/node/service-runtimes.test.ts',
  'test/offsite/state.test.ts',
  'test/raft/chaos.test.ts',
  'test/redis/commands/removals.test.ts',
  'test/redis/replication/keys.test.ts',
  'test/redis/replication/long.test.ts',
  'test/redis/server/sharing.test.ts',
  'test/rollout/sim.test.ts',
  'test/store/damage/rows.test.ts',
]
