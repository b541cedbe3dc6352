import type { Isolation, IsolationMeasure } from '../driver.ts'
import type { CpuSharing } from './cgroups/cgroup.ts'
import type { ChildLimits } from './sandbox.ts'

export interface IsolationFacts {
  readonly level: 'namespaces' | 'process'
  readonly hasMemoryGroup: boolean
  readonly hasSeccomp: boolean
  readonly hasPidsGroup: boolean
  readonly cpu: CpuSharing
  /** The function's `--cpus`. */
  readonly milliCpus?: number | undefined
  readonly limits: ChildLimits
  readonly refusals: { readonly namespaces: string; readonly cgroups: string }
  readonly network: 'host' | 'none'
}

/** Describes the enforced isolation, for `fnd doctor`. */
export function isolationOf(facts: IsolationFacts): Isolation {
  const { level, limits, refusals } = facts
  const isNamespaced = level === 'namespaces'
  const because = (note: string) => (isNamespaced ? note : refusals.namespaces)
  const measure = (name: string, enforced: boolean, note: string): IsolationMeasure => ({
    name,
    enforced,
    note,
  })
  return {
    level,
    measures: [
      measure('filesystem', isNamespaced, because('own root, read-only; own /tmp')),
      measure('tmp-size', isNamespaced, because(`${limits.tmpBytesMax} bytes in /tmp`)),
      measure('uid', isNamespaced, because('own uid, no capabilities')),
      measure('pids', isNamespaced, because('sees and signals only its own processes')),
      measure(
        'process-count',
        isNamespaced || facts.hasPidsGroup,
        facts.hasPidsGroup || isNamespaced
          ? `at most ${limits.pidsMax} processes and threads`
          : refusals.cgroups,
      ),
      measure(
        'memory',
        true,
        facts.hasMemoryGroup
          ? 'by the kernel, in a cgroup'
          : `polled every 100 ms, so a short burst can exceed the limit (${refusals.cgroups})`,
      ),
      cpuMeasure(facts),
      measure('open-files', true, `at most ${limits.openFilesMax} descriptors`),
      measure('no-new-privileges', true, 'setuid programs give no privileges'),
      measure(
        'system-calls',
        facts.hasSeccomp,
        facts.hasSeccomp
          ? 'namespaces, mounts, tracing, keys and modules are refused'
          : 'the kernel has no seccomp filters',
      ),
      measure('left-behind', isNamespaced, because('all its processes are killed when it exits')),
      measure(
        'network',
        facts.network === 'none' && isNamespaced,
        facts.network === 'none' ? because('no network at all') : 'uses the network of the host',
      ),
    ],
  }
}

function cpuMeasure({ cpu, milliCpus }: IsolationFacts): IsolationMeasure {
  const name = 'cpu'
  if ('refusal' in cpu) {
    const effect = 'a busy app can slow down other apps and fnd, and --cpus has no effect'
    return { name, enforced: false, note: `${effect} (${cpu.refusal})` }
  }
  const weights = `apps have equal weights; fnd's is ${cpu.fndWeight}`
  if (!cpu.hasLimits) {
    const note = `${weights}; --cpus has no effect, because the kernel has no CPU quotas`
    return { name, enforced: milliCpus === undefined, note }
  }
  const limit = milliCpus === undefined ? '' : `; at most ${milliCpus / 1000} cores`
  return { name, enforced: true, note: weights + limit }
}
