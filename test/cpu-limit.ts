/** A real CPU quota for a program and its children together. Needs root. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { cpuPeriodUs, cpuQuotaUs } from '../src/exec/host/cpu-quota.ts'
import { sweep, write } from '../src/exec/process/cgroups/files.ts'
import { ownGroup, readOrEmpty } from '../src/linux/own-cgroups.ts'

export class CpuLimit implements AsyncDisposable {
  /** A script that runs the program within the limit. */
  readonly program: string
  readonly #dir = mkdtempSync(join(tmpdir(), 'quota-'))
  /** On version 1: the parents of the group, in the hierarchies that limit and that count. */
  readonly #parents = new Set<string>()

  constructor(cores: number, program: string) {
    const [cpu, account] = [ownGroup('cpu', readOrEmpty), ownGroup('cpuacct', readOrEmpty)]
    const name = basename(this.#dir)
    let prefix = `exec systemd-run --quiet --scope -p Delegate=yes -p CPUQuota=${100 * cores}%`
    if (cpu?.version === 1) {
      this.#parents.add(cpu.dir).add(account?.version === 1 ? account.dir : cpu.dir)
      const groups = Array.from(this.#parents, parent => join(parent, name))
      for (const group of groups) mkdirSync(group)
      write(join(cpu.dir, name), 'cpu.cfs_period_us', cpuPeriodUs)
      write(join(cpu.dir, name), 'cpu.cfs_quota_us', cpuQuotaUs(1000 * cores))
      prefix = `${groups.map(group => `echo $$ > ${group}/cgroup.procs && `).join('')}exec`
    }
    this.program = join(this.#dir, basename(program))
    writeFileSync(this.program, `#!/bin/sh\n${prefix} ${program} "$@"\n`, { mode: 0o755 })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const parent of this.#parents) await sweep(parent, basename(this.#dir))
    rmSync(this.#dir, { recursive: true })
  }
}
