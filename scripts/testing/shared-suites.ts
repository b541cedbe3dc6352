/**
 * The suites in ../shared: etcd's scenarios for the Raft core, the promises of released versions,
 * sample functions and applications, single cases, and Redis libraries. Each counts as one test.
 */
import { existsSync, mkdirSync, mkdtempDisposableSync, readdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { condaBinDir } from '../../test/system/conda.ts'
import { inOwnNetwork, root, runCommand } from './command.ts'
import type { Job, Outcome, Sharing } from './job.ts'
import { copyPinned } from './pin-samples.ts'
import { timeOf } from './times.ts'

const shared = join(root, '../shared')
const binary = 'dist/fnd'
/** Keeps the services that say `node` on the embedded runtime. */
const onEmbedded = '.ci/fnd-embedded'
const sampleCache = '/var/cache/fnd-tests/samples'

export const hasSharedSuites = existsSync(shared)

async function runSuite(command: readonly string[]): Promise<Outcome> {
  mkdirSync(sampleCache, { recursive: true })
  const env = ['env', 'npm_config_ignore_scripts=true', `PATH=${root}/.ci/bin:${process.env.PATH}`]
  const { code, output, ...time } = await runCommand([...env, ...command])
  const failed = code !== 0 || /^(WRONG|FAIL) /m.test(output) ? 1 : 0
  return { ...time, passed: 1 - failed, failed, output, summary: output.split('\n').at(-1) ?? '' }
}

/** The older suites have stand-ins on loopback, and second machines without certificates. */
const withOpenDefaults = ['env', 'FND_ALLOW_HOST=all', 'FND_ALLOW_HTTP=1']

function suite(title: string, command: readonly string[], sharing: Sharing = 'normal'): Job {
  const name = `shared/${title}`
  return { name, sharing, expected: timeOf(name), run: () => runSuite(command) }
}

interface CaseOptions {
  readonly sharing?: Sharing
  /** A stand-in for the binary. */
  readonly program?: string
  readonly selects?: (name: string) => boolean
  readonly env?: readonly string[]
  /** The conda-forge package of the Node that the cases get as `OLD_NODE_BIN`. */
  readonly oldNode?: string
  readonly title?: string
}

/** The runner can only select cases, by name. */
async function caseNamesIn(dir: string): Promise<string[]> {
  const files = readdirSync(dir).filter(name => name.endsWith('.cases.mjs'))
  const modules = await Promise.all(files.map(name => import(join(dir, name))))
  return modules.flatMap(module => Object.keys(module.default))
}

/** A suite has one slot of the scheduler, so it runs one case at a time beside other servers. */
export function cases(folder: string, options: CaseOptions = {}): Job {
  const { sharing = 'normal', program = binary, env = withOpenDefaults, selects } = options
  const dir = join(shared, folder)
  async function run(): Promise<Outcome> {
    const names = selects === undefined ? [] : (await caseNamesIn(dir)).filter(selects)
    const flags = ['--cases', dir, '--jobs', sharing === 'normal' ? '1' : '2']
    const only = names.map(name => `--only=${name}`)
    const oldNode = options.oldNode ? [`OLD_NODE_BIN=${await condaBinDir(options.oldNode)}`] : []
    const runner = ['node', join(shared, 'cases/run.mjs'), program]
    return runSuite([...env, ...oldNode, ...runner, ...flags, ...only])
  }
  const name = `shared/${options.title ?? folder}`
  return { name, sharing, expected: timeOf(name), run }
}

/** This case watches its app through a server on loopback, which the other cases want closed. */
const needsOpenHost = (name: string): boolean => name === 'late-address-server'

/** These cases are about what the embedded runtime does with a service that says `node`. */
const concernsBun = (name: string): boolean => ['crash-answers-200-a', 'yarn-pnp-a'].includes(name)

/** The runner installs the samples that the cache lacks, which only one run may do at a time. */
function samples(title: string, folder: string, args: readonly string[] = [binary]): Job {
  const cache = join(sampleCache, title.replace(/\/.*/, ''))
  const runner = ['node', join(shared, 'zoo/run.mjs'), ...args, '--cache', cache]
  async function run(): Promise<Outcome> {
    using copy = mkdtempDisposableSync(join(tmpdir(), 'fnd-samples-'))
    copyPinned(join(shared, folder), copy.path)
    return await runSuite(['flock', '--no-fork', sampleCache, ...runner, '--cases', copy.path])
  }
  const name = `shared/${title}`
  // A function has 5 s to start, which NestJS misses on a fraction of a core. An application has a
  // minute, and Sails needs a core for half of it.
  return { name, sharing: 'alone', expected: timeOf(name), run }
}

/** `Bun.serve` and the global `Worker` need the embedded runtime, and Python needs neither. */
const samplesNotForNode = ['bun-serve', 'worker-thread', 'exec-python']

function samplesOnNode(): Job {
  const names = hasSharedSuites ? readdirSync(join(shared, 'zoo/cases')) : []
  const only = names.filter(name => !samplesNotForNode.includes(name)).map(name => `--only=${name}`)
  return samples('zoo/on-node', 'zoo/cases', ['.ci/fnd-on-node', ...only])
}

/** The check listens on ports below 40000 without asking whether they are free. */
const withHighClientPorts = [
  ...inOwnNetwork,
  ...['sh', '-c', 'echo 40002 59999 > /proc/sys/net/ipv4/ip_local_port_range && exec "$@"', 'sh'],
]
const raftShim = ['--', 'node', 'scripts/bun.mjs', 'test/raft/conformance/shim.ts']

export const sharedSuites: readonly Job[] = [
  suite('released', [...withHighClientPorts, 'node', join(shared, 'released/check.mjs'), binary]),
  suite('raft', ['node', join(shared, 'raft-conformance/run.mjs'), ...raftShim], 'computing'),
  suite('redis/commands', ['node', '.ci/redis-cases.mjs', join(shared, 'redis/cts.json'), binary]),
  suite('redis/libraries', ['node', '.ci/redis.mjs', join(shared, 'redis/run.mjs'), binary]),
  suite('compose', ['node', join(shared, 'compose/run.mjs'), binary]),
  samples('zoo', 'zoo/cases', [onEmbedded]),
  samplesOnNode(),
  samples('apps', 'apps'),
  samples('apps/embedded', 'apps', [onEmbedded]),
  cases('cases'),
  cases('faults/access'),
  cases('faults/apart'),
  cases('faults/background'),
  cases('faults/calls'),
  cases('faults/closed', { env: [], selects: name => !needsOpenHost(name) }),
  cases('faults/closed', { title: 'faults/closed/open-host', selects: needsOpenHost }),
  cases('faults/compose'),
  cases('faults/containers'),
  // It counts fnd's CPU time during a request, which grows if its client starves.
  cases('faults/containment', { sharing: 'alone' }),
  cases('faults/daily'),
  cases('faults/data'),
  // One of its cases counts the free memory.
  cases('faults/databases', { sharing: 'alone' }),
  cases('faults/deploys'),
  cases('faults/edge'),
  cases('faults/everyday'),
  cases('faults/handlers', { oldNode: 'nodejs=22.22.2' }),
  cases('faults/hosts'),
  cases('faults/http'),
  cases('faults/input'),
  cases('faults/kept'),
  cases('faults/meaning'),
  cases('faults/network'),
  cases('faults/node', { program: onEmbedded }),
  cases('faults/offsite'),
  cases('faults/overload'),
  cases('faults/production'),
  cases('faults/releases'),
  cases('faults/reporting'),
  cases('faults/scaling'),
  cases('faults/sequences'),
  cases('faults/services'),
  cases('faults/services', {
    title: 'faults/services/embedded',
    program: onEmbedded,
    selects: concernsBun,
  }),
  cases('faults/starts'),
  cases('faults/undo'),
  cases('faults/uptime'),
  cases('faults/volumes'),
]
