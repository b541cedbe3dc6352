/** The steps of the long checks, in order. A step's name selects it, and names its log. */
import { faultNames as callFaultNames } from '../../test/system/chaos/calls/faults.ts'
import { faultNames } from '../../test/system/chaos/nemesis.ts'
import { hostChecks } from '../../test/system/hosts/checks.ts'
import { lastRelease } from '../../test/system/upgrade/releases.ts'
import { fallbacks } from './fallbacks.ts'

export interface Step {
  readonly name: string
  /** A script and its arguments. */
  readonly command: string
  /** Marks a benchmark, and selects its figures that must not be worse than the last release's. */
  readonly headlines?: RegExp
  /** The headlines must meet their own targets instead, whatever the last release did. */
  readonly mustMeetTargets?: boolean
}

/** Rounds go through the kinds of faults in turn, so this many meet each kind. */
const everyFault = `--rounds ${faultNames.length}`
const everyCallFault = `--rounds ${callFaultNames.length}`

function soak(name: string): Step {
  return { name: `soak/${name}`, command: `scripts/soak.ts --only ${name} --hours 0.1 --cores 1` }
}

/** The recorded times of `releaseSteps` must not add up to more than this. */
export const releaseMinutesMax = 208

/** What a release must pass. */
export const releaseSteps: readonly Step[] = [
  { name: 'ci/all', command: 'scripts/ci.ts --all --resume' },
  ...Object.keys(hostChecks).map(name => ({
    name: `hosts/${name}`,
    command: `scripts/hosts.ts ${name}`,
  })),
  ...Object.keys(fallbacks).map(name => ({
    name: `fallbacks/${name}`,
    command: `scripts/fallbacks.ts ${name}`,
  })),
  { name: 'faults/writes', command: `scripts/chaos.ts ${everyFault}` },
  { name: 'faults/redis', command: `scripts/chaos.ts --redis ${everyFault}` },
  { name: 'faults/calls', command: `scripts/chaos.ts --calls ${everyCallFault}` },
  { name: 'faults/queue', command: 'scripts/chaos.ts --queue --nodes 3' },
  { name: 'kill-points', command: 'scripts/soak.ts --only crashes --hours 0.01 --cores 1' },
  { name: 'soak/volumes', command: 'scripts/volume-drill.ts' },
  { name: 'soak/shared-volumes', command: 'scripts/shared-volume-drill.ts' },
  { name: 'soak/stacks', command: 'test ./test/system/compose/stacks.drill.ts' },
  {
    name: 'compose',
    command: 'scripts/test-offline.ts ./test/system/compose/comparison/compare.drill.ts',
  },
  {
    name: `upgrade/${lastRelease.commit}`,
    command: `scripts/chaos.ts --rolling --nodes 3 --from ${lastRelease.commit}`,
  },
  // The manual has no table of this benchmark, so `npm run bench -- record` does not run it.
  {
    name: 'bench/visitors',
    command: 'bench/queue.ts --parts share',
    headlines: /beside/,
    mustMeetTargets: true,
  },
]

/** Between releases, these look for new bugs with fresh seeds, or for gaps in the tests. */
export const exploringSteps: readonly Step[] = [
  { name: 'faults/replicas', command: 'scripts/replica-drill.ts --events 30' },
  { name: 'operator', command: 'scripts/operator.ts --steps 1500' },
  { name: 'soak/apps', command: 'scripts/chaos.ts --apps --nodes 3 --rounds 90' },
  ...['admin', 'injection', 'simulation', 'control', 'parsers', 'models'].map(soak),
  { name: 'mutations', command: 'scripts/mutations.ts' },
]

/** These tell a slower build from the noise of a single run. */
export const comparingSteps: readonly Step[] = [
  {
    name: 'bench/hot',
    command: 'bench/hot.ts --forms plain,fetch --loads get-32 --sides fnd,bun',
    headlines: /32 clients/,
  },
  { name: 'bench/cold', command: 'bench/cold.ts', headlines: /^time / },
  { name: 'bench/start', command: 'bench/start.ts', headlines: /node -e 0/ },
  { name: 'bench/https', command: 'bench/https.ts --parts hello', headlines: /HTTP/ },
  { name: 'bench/redis', command: 'bench/redis.ts --parts set,get', headlines: /ET\/s/ },
  {
    name: 'bench/queue',
    command: 'bench/queue.ts --parts cluster --seconds 2',
    headlines: /^accepted, (run|64|256)/,
  },
  {
    name: 'bench/redis-memory',
    command: 'bench/redis.ts --parts memory --sessions 500000 --seconds 6',
    headlines: /^memory/,
  },
  {
    name: 'bench/cluster',
    command: 'bench/cluster.ts --parts cluster --leaders-only --rounds 5 --seconds 2 --clients 64',
    headlines: /^writes\/s of fnd, leader to etcd, leader, 64/,
  },
  {
    name: 'bench/scale',
    command: 'bench/scale.ts --nodes 3 --seconds 4',
    headlines: /on 3 nodes|fair share/,
    mustMeetTargets: true,
  },
]
