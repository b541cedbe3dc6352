/** The hosts that lack something, as the manual lists them, and how a test stands in for each. */

export interface Fallback {
  /** Shell code that runs fnd's command line, `"$@"`, without what such a host lacks. */
  readonly launch: string
  /** The server's log or `fnd doctor` says this, which proves that the fallback is in force. */
  readonly evidence: RegExp
  /** The repository's own tests run too. `.ci/run` already runs them without root. */
  readonly hasOwnTests: boolean
  /** The outside cases that need what the host lacks, each with the reason. */
  readonly leftOut: Readonly<Record<string, string>>
}

/** The words that select the repository's binary tests of volumes, services and deploys. */
export const ownTests: readonly string[] = [
  ...['volumes', 'volume-paths', 'data-commands', 'discards', 'backups', 'snapshots'],
  ...['web-services', 'service-jobs', 'rollouts', 'worker-rollouts', 'stop-first', 'stopping'],
  ...['app-rollback', 'restart-app', 'interruptions'],
].map(name => `test/deploy/${name}.test.ts`)

export const outsideFolders: readonly string[] = ['volumes', 'services', 'deploys']

export const fallbacks: Readonly<Record<string, Fallback>> = {
  'no-overlay': {
    // The sandbox's overlay needs a user namespace. Clients are spared the second start of Bun.
    launch: `case $2 in '' | serve | --*) ;; *) exec "$@" ;; esac
      exec '${process.execPath}' '${import.meta.dir}/../without-user-namespaces.ts' "$@"`,
    evidence: /the host allows no overlay.*isolation: level namespaces/s,
    hasOwnTests: true,
    leftOut: {},
  },
  'no-isolation': {
    launch: 'exec setpriv --bounding-set -sys_admin "$@"',
    evidence: /functions run as root without isolation/,
    hasOwnTests: true,
    leftOut: {},
  },
  'no-nftables': {
    launch: 'exec setpriv --bounding-set -net_admin "$@"',
    evidence: /isolation: level namespaces.*fnd lacks CAP_NET_ADMIN, which nftables needs/s,
    hasOwnTests: true,
    leftOut: {},
  },
  'not-root': {
    // The client runs as the server's user, or it would not find the token. Each test has a
    // temporary folder with the client's state and its projects. A Docker daemon's files may be
    // there too, and must keep their owners.
    launch: `home=\${XDG_STATE_HOME%/*}
      case $home in "$temporary"/?*) chown nobody "$home" ;; esac
      case $PWD in "$home"/?*) chown -R nobody . ;; esac
      exec setpriv --reuid nobody --regid nogroup --groups docker env HOME="$home" "$@"`,
    evidence: /isolation: uid: fnd does not run as root/,
    hasOwnTests: false,
    leftOut: {
      'image-many-layers-disk': "only root can see a container's files, and so enforce --disk",
      'stale-etc-a': "it tests the sandbox's /etc, with a data directory that only root can create",
    },
  },
}
