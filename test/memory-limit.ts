/** A real limit on the memory of some programs and their children together. Needs root. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join, relative } from 'node:path'
import { sweep, write, writeIfPresent } from '../src/exec/process/cgroups/files.ts'
import { ownGroup, readOrEmpty } from '../src/linux/own-cgroups.ts'

export class MemoryLimit implements AsyncDisposable {
  /** For Docker's `--cgroup-parent`. */
  readonly parent: string
  readonly #dir = mkdtempSync(join(tmpdir(), 'limited-'))
  readonly #own = ownGroup('memory', readOrEmpty)
  /** The shell code that comes before the program. */
  readonly #prefix: string

  constructor(mb: number) {
    if (this.#own?.version === 1) {
      const group = join(this.#own.dir, basename(this.#dir))
      mkdirSync(group)
      write(group, 'memory.limit_in_bytes', mb * 2 ** 20)
      writeIfPresent(group, 'memory.memsw.limit_in_bytes', mb * 2 ** 20)
      this.parent = `/${relative(this.#own.top, group)}`
      this.#prefix = `echo $$ > ${group}/cgroup.procs && exec`
    } else {
      this.parent = `${basename(this.#dir).replace('-', '')}.slice`
      const properties = [`MemoryMax=${mb}M`, 'MemorySwapMax=0']
      execFileSync('systemctl', ['set-property', '--runtime', this.parent, ...properties])
      // On version 2, a group that has processes cannot limit groups below it.
      this.#prefix = `exec systemd-run --quiet --scope --slice ${this.parent} -p Delegate=yes`
    }
  }

  /** Returns a script that runs `program` within the limit. */
  wrap(program: string): string {
    const path = join(this.#dir, basename(program))
    writeFileSync(path, `#!/bin/sh\n${this.#prefix} ${program} "$@"\n`, { mode: 0o755 })
    return path
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#own?.version === 1) await sweep(this.#own.dir, basename(this.#dir))
    else for (const verb of ['stop', 'revert']) execFileSync('systemctl', [verb, this.parent])
    rmSync(this.#dir, { recursive: true })
  }
}
