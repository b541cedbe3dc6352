/** What CI runs for every commit, how long that should take, and which files need special care. */

/**
 * The system tests and outside suites of every run. All others rotate. While a feature is being
 * built, its folder of cases belongs here from the commit with which it passes.
 */
export const inEveryRun: Readonly<Record<string, readonly string[]>> = {
  'both promises': ['test/system/upgrade/promises.test.ts', 'shared/released'],
  'an upgrade from the last release': [
    'test/system/upgrade/last-release.test.ts',
    'test/system/upgrade/containers.test.ts',
    'test/system/upgrade/compose-mounts.test.ts',
  ],
  Docker: ['test/system/docker/stack.test.ts', 'test/system/docker/survivors.test.ts'],
  systemd: ['test/system/service/service.test.ts'],
  'the sandbox': ['test/system/functions/hostile.test.ts'],
  'the firewall': ['test/system/network/apart.test.ts', 'test/system/network/udp.test.ts'],
  volumes: [
    'test/system/docker/service-volumes.test.ts',
    'test/system/cluster/volume-failover.test.ts',
  ],
  'the newest cases': ['shared/faults/access'],
  backups: ['test/system/offsite/offsite.test.ts'],
  'the console': ['test/system/console/console.test.ts'],
  'a recipe': ['test/system/recipes/postgresql.test.ts'],
}

/** The rest is split into this many parts, and the commit chooses one of them. */
export const partCount = 8

/** Seconds on two idle cores. Going over a budget prints a warning, and never fails a run. */
export const budgets = {
  quick: { setup: 20, source: 240, smoke: 40, total: 5 * 60 },
  ci: { setup: 60, checks: 120, binary: 600, everyRun: 540, rotating: 780, total: 40 * 60 },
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
 * recipes must not reach the internet. The recipe for a domain boots a machine without a network.
 */
export const ownNetworkFiles = /^test\/system\/(compose\/|console\/|clients\/|recipes\/(?!domain))/

/** These measure the memory of their process, which the heap of earlier files would distort. */
export const unbatchedFiles: readonly string[] = [
  'test/exec/process/hostile.test.ts',
  'test/lb/load-reporter.test.ts',
]
