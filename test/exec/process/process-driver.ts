/** Opens process drivers for tests, with bundles that are temporary directories. */
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { cp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { assert } from '../../../src/base/errors.ts'
import { readConfig } from '../../../src/config/config.ts'
import type { OutputSink } from '../../../src/exec/driver.ts'
import { ProcessDriver, type RunnableBundle } from '../../../src/exec/process/driver.ts'
import type { Manifest } from '../../../src/model/manifests/manifest.ts'
import { writeFiles } from '../../files.ts'

export const fixtures = join(import.meta.dir, '..', 'fixtures')

/** A data directory with bundles by name. */
export class TestDataDir {
  readonly dataDir = mkdtempSync(join(tmpdir(), 'fnd-driver-'))
  readonly #bundles = new Map<string, RunnableBundle>()

  /** Creates a bundle from files (name → text), and returns its image name. */
  bundle(
    name: string,
    entry: string,
    files: Record<string, string>,
    kind = 'module',
    more: Partial<Omit<Manifest, 'version'>> = {},
  ): string {
    const dir = join(this.dataDir, 'bundles', name)
    writeFiles(dir, files, 0o755)
    assert(kind === 'module' || kind === 'program', 'a bundle is one of two kinds')
    this.#bundles.set(name, { dir, manifest: { kind, entry, ...more } })
    return `bundle:${name}`
  }

  fixture(file: string): string {
    const dir = join(this.dataDir, 'bundles', file)
    mkdirSync(dir, { recursive: true })
    cpSync(join(fixtures, file), join(dir, file))
    this.#bundles.set(file, { dir, manifest: { kind: 'module', entry: file } })
    return `bundle:${file}`
  }

  open(options: {
    readonly output: OutputSink
    readonly env?: Record<string, string>
    readonly levelMax?: 'namespaces' | 'process'
    /** Fetches bundles that are missing locally. */
    readonly ensure?: (name: string) => Promise<unknown>
  }): Promise<ProcessDriver> {
    const read = readConfig({}, options.env ?? {})
    assert(read.ok, 'the configuration of a test is valid')
    return ProcessDriver.open({
      dataDir: this.dataDir,
      config: read.config.exec,
      version: '0.0.1',
      bundles: {
        get: hash => this.#bundles.get(hash),
        copy: (hash, target) =>
          cp(join(this.dataDir, 'bundles', hash), target, { recursive: true }),
        ...(options.ensure === undefined ? {} : { ensure: options.ensure }),
      },
      output: options.output,
      onSparesGivenUp: detail => {
        throw new Error(`spares do not start: ${detail}`)
      },
      levelMax: options.levelMax ?? 'namespaces',
    })
  }

  remove(): void {
    rmSync(this.dataDir, { recursive: true, force: true })
  }
}
