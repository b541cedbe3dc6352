/** The checks that only `fnd doctor` shows. `host-problems.ts` has those shared with the status. */

import { describeListen, isLoopback } from '../base/parse/address.ts'
import type { Config } from '../config/config.ts'
import type { Engine } from '../exec/docker/daemon/engine.ts'
import { isSnap, snapAdvice, snapProblem } from '../exec/docker/daemon/snap.ts'
import type { Isolation, IsolationMeasure } from '../exec/driver.ts'
import type { ManagedPool } from '../exec/managed-pool.ts'
import type { ExecParts } from '../exec/parts.ts'
import { type Privileges, readPrivileges } from '../exec/process/namespaces/requirements.ts'
import type { OpenAddresses } from '../health/addresses.ts'
import type { Check } from '../health/checks.ts'
import { appNetworkOf } from '../model/network/app-network.ts'
import { describeAllGaps, type FirewallGaps } from '../model/network/firewall-gaps.ts'
import { allowedHostOf } from '../model/network/host-access.ts'
import type { App } from '../model/objects.ts'
import type { DirectPathReport } from '../network/direct/direct-paths.ts'
import type { LoopbackGap } from '../network/loopback-guard.ts'

const memoryMbMin = 256
/** The bit of CAP_LEASE; see capabilities(7). */
const capLease = 1n << 28n

export async function doctorChecks(
  config: Config,
  { driver, docker, runner }: ExecParts,
  addresses: OpenAddresses,
): Promise<Check[]> {
  const daemon = await daemonChecks(docker.engine, () => docker.driver.probe())
  const isolation = driver.isolation()
  const containers = docker.engine.state.kind === 'up' ? docker.driver.isolation().measures : []
  return [
    memoryCheck(runner.pool),
    config.isAuthOff
      ? {
          name: 'admin token',
          status: 'warn',
          note: 'off: any local process can use the admin API',
          hint: 'start fnd without --no-auth',
        }
      : { name: 'admin token', status: 'ok', note: 'required' },
    adminAddressCheck(config, addresses),
    ...addresses.list().map(({ address, use }): Check => {
      return { name: `address for ${use}`, status: 'ok', note: describeListen(address) }
    }),
    ...config.warnings.map((note): Check => ({ name: 'settings', status: 'warn', note })),
    ...daemon,
    isolation.level === 'process'
      ? { name: 'isolation', status: 'warn', note: 'level process', hint: driver.isolationHint() }
      : { name: 'isolation', status: 'ok', note: `level ${isolation.level}` },
    ...isolationChecks(isolation),
    ...(isolation.level === 'namespaces' || containers.length > 0
      ? leaseChecks(readPrivileges())
      : []),
    ...containers.map(measure => measureCheck('containers', measure)),
  ]
}

export function firewallCheck(gaps: FirewallGaps): Check {
  const name = 'firewall between apps'
  const note = describeAllGaps(gaps)
  if (note === '') {
    return {
      name,
      status: 'ok',
      note: "instances and the private ports of isolated apps are closed to other apps, and the host's loopback and metadata service to all apps without --allow-host",
    }
  }
  return { name, status: 'warn', note, hint: firewallHint(gaps) }
}

/** Lists the apps that have more access than a new one. An upgrade leaves every app so. */
export function openAppChecks(apps: readonly App[]): Check[] {
  const namesOf = (isListed: (app: App) => boolean) =>
    apps
      .filter(isListed)
      .map(({ name }) => name)
      .join(', ')
  const unlimited = namesOf(app => allowedHostOf(app).includes('all'))
  const limited = apps
    .filter(app => allowedHostOf(app).length > 0 && !allowedHostOf(app).includes('all'))
    .map(app => `${app.name} (${allowedHostOf(app).join()})`)
    .join(', ')
  const shared = namesOf(app => !appNetworkOf(app).isIsolated)
  const checks: (Check | '')[] = [
    unlimited && {
      name: 'apps with --allow-host all',
      status: 'warn',
      note: `these reach all servers on the host's loopback, and the metadata service: ${unlimited}`,
      hint: 'name what each needs, as in fnd apps update APP --allow-host 5432, or "" for nothing',
    },
    limited && { name: 'apps with --allow-host', status: 'ok', note: limited },
    shared && {
      name: 'apps that are not isolated',
      status: 'warn',
      note: `other apps' processes reach the private ports of these: ${shared}`,
      hint: 'run fnd apps update APP --isolated, with --allow-from for each app that needs them',
    },
  ]
  return checks.filter(check => check !== '')
}

function firewallHint({ node, containers }: FirewallGaps): string {
  if (node !== undefined)
    return 'run fnd as root on Linux 5.13 or later; in Docker or podman, add --cap-add NET_ADMIN'
  if (containers !== undefined)
    return 'run fnd directly on the machine of the Docker daemon, with a bridge network'
  return 'on the host, run modprobe -a nft_nat nft_chain_nat, and then restart fnd'
}

/** Empty unless other machines can reach this host's loopback addresses. */
export function loopbackChecks(gap: LoopbackGap | undefined): Check[] {
  if (gap === undefined) return []
  const settings = gap.interfaces.map(name => `net/ipv4/conf/${name}/route_localnet=0`)
  const note =
    `route_localnet is set for ${gap.interfaces.join(', ')}, so machines on the same link reach ` +
    `private ports and all else that listens on loopback (${gap.reason})`
  const hint = `run fnd as root, whose firewall drops such packets, or run sysctl -w ${settings.join(' ')}`
  return [{ name: 'loopback', status: 'warn', note, hint }]
}

/** Empty unless a container on this node has a server that qualifies for the direct path. */
export function directPathChecks({ isInUse, whyRelayed }: DirectPathReport): Check[] {
  const name = 'direct path'
  if (whyRelayed === undefined) {
    const note = 'the kernel carries the connections between containers and their databases'
    return isInUse ? [{ name, status: 'ok', note }] : []
  }
  const note =
    'connections between containers and their databases go through fnd, which is slower and ' +
    `ends them when it restarts (${whyRelayed.detail})`
  const remedy = whyRelayed.isRefused
    ? 'use a kernel with CONFIG_INET_DIAG_DESTROY, and run modprobe -a nft_nat nft_chain_nat tcp_diag'
    : "use one Docker network, and let Docker's icc and the FORWARD chain of the host's firewall " +
      'pass its traffic'
  return [{ name, status: 'warn', note, hint: `${remedy}; fnd keeps trying` }]
}

/** One check for each measure of the process driver, with a remedy for the weak ones. */
export function isolationChecks({ level, measures }: Isolation): Check[] {
  return measures.map(measure => {
    const check = measureCheck('isolation', measure)
    // Memory always counts as enforced. Without a cgroup, the note ends with the cause in brackets.
    const cause = measure.name === 'memory' ? /\((.*)\)$/s.exec(measure.note)?.[1] : undefined
    if (cause !== undefined) {
      return {
        ...check,
        status: 'warn',
        note:
          'fnd cannot create a memory cgroup, so it polls memory use instead and kills an ' +
          `instance that is over its limit; a short burst can exceed the limit (${cause})`,
        hint: cgroupHint('memory'),
      }
    }
    if (measure.name === 'cpu' && !measure.enforced) return { ...check, hint: cgroupHint('cpu') }
    if (measure.name === 'network' && level === 'namespaces') {
      const note = 'apps use the network of the host, as far as the firewall between apps allows'
      return { ...check, status: 'ok', note }
    }
    if (measure.name === 'network') {
      return {
        ...check,
        note:
          'apps use the network of the host and can reach whatever the host can, and ' +
          'fnd.io/network "none" is not enforced at level process',
        hint: 'enable level namespaces, or restrict them with a firewall',
      }
    }
    return check
  })
}

/** Root gives the files of a volume to another uid, and a lease on those takes the capability. */
function leaseChecks({ isRoot, capabilities }: Privileges): Check[] {
  if (!isRoot || (capabilities & capLease) !== 0n) return []
  return [
    {
      name: 'volume snapshots',
      status: 'warn',
      note: 'fnd lacks CAP_LEASE, so each snapshot reads a whole volume while its app is frozen',
      hint: 'update the unit with fnd service install; in Docker or podman, add --cap-add LEASE',
    },
  ]
}

function cgroupHint(controller: string): string {
  return (
    `give fnd a writable cgroup with the ${controller} controller: set Delegate=yes in its ` +
    'systemd unit, or mount /sys/fs/cgroup read-write in its container; a rootless container ' +
    'also needs a host that delegates this controller of cgroup v2 to its user'
  )
}

function measureCheck(group: string, { name, enforced, note }: IsolationMeasure): Check {
  return { name: `${group}: ${name}`, status: enforced ? 'ok' : 'warn', note }
}

function adminAddressCheck(config: Config, addresses: OpenAddresses): Check {
  const { host, publicUrl, proxies } = config
  const name = 'admin address'
  const [apart, console] = [addresses.get('admin'), addresses.get('console')]
  if (console && !isLoopback(console.host) && isLoopback((apart ?? config).host)) {
    const note = `the console's address, ${describeListen(console)}, also serves the admin API`
    return { name, status: 'warn', note, hint: 'set FND_CONSOLE_LISTEN to a private address' }
  }
  if (apart !== undefined) {
    return { name, status: 'ok', note: `${describeListen(apart)}, apart from calls` }
  }
  const port = addresses.get('main')?.port
  const isProxied = publicUrl !== '' || proxies.isTrusted !== undefined
  if (isLoopback(host) && !isProxied) return { name, status: 'ok', note: 'on loopback' }
  return {
    name,
    status: 'warn',
    note: `whoever can reach apps on port ${port} also reaches the admin API`,
    hint: 'move them to a private address, such as FND_ADMIN_LISTEN=127.0.0.1:9000',
  }
}

function memoryCheck(pool: ManagedPool): Check {
  const { memoryMbUsed, memoryMbAvailable } = pool.stats()
  const totalMb = memoryMbUsed + memoryMbAvailable
  const name = 'memory for functions'
  const note = `${memoryMbUsed} of ${totalMb} MB in use`
  if (totalMb >= memoryMbMin) return { name, status: 'ok', note }
  const hint = 'raise FND_MAX_TOTAL_MEMORY_BYTES, or use a larger machine'
  return { name, status: 'warn', note, hint }
}

/** A daemon that responds may still be unable to run a container, so `probe` tries one. */
export async function daemonChecks(
  engine: Engine,
  probe: () => Promise<string | undefined>,
): Promise<Check[]> {
  const { kind } = engine.state
  if (kind === 'absent' || kind === 'down') return [daemonCheck(engine)]
  const failure = await probe()
  return [
    ...(engine.state.kind === 'unknown' ? [] : [daemonCheck(engine)]),
    containerCheck(engine, failure),
  ]
}

function containerCheck({ isConfigured, lastFacts }: Engine, failure: string | undefined): Check {
  const name = 'container'
  if (failure === undefined) return { name, status: 'ok', note: 'a test container has run' }
  const advice = lastFacts?.isPodman
    ? 'check that catatonit is installed, and read journalctl -u podman'
    : 'check /etc/docker/daemon.json, and read journalctl -u docker'
  const hint = `no image can run; ${isSnap(lastFacts) ? 'replace the snap' : advice}`
  // A daemon that fnd has only found may be meant for something else.
  return { name, status: isConfigured ? 'fail' : 'warn', note: failure, hint }
}

function daemonCheck(engine: Engine): Check {
  const { state, address } = engine
  const name = 'docker'
  if (state.kind === 'up' && isSnap(engine.lastFacts))
    return { name, status: 'warn', note: `${address}: ${snapProblem}`, hint: snapAdvice }
  if (state.kind === 'up') return { name, status: 'ok', note: `reachable at ${address}` }
  if (state.kind === 'down') {
    const hint = 'start the daemon, or set DOCKER_HOST; fnd reconnects without a restart'
    return { name, status: 'fail', note: `${address}: ${state.reason}`, hint }
  }
  const note = `no daemon at ${address}: images cannot run, everything else can`
  return { name, status: 'ok', note }
}
