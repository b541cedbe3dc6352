/** Opens Docker drivers for tests. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { assert } from '../../../src/base/errors.ts'
import { makeLogger } from '../../../src/base/log.ts'
import { systemClock } from '../../../src/base/time/clock.ts'
import { readConfig } from '../../../src/config/config.ts'
import { type DockerRuntime, openDocker } from '../../../src/exec/docker/open.ts'
import type { OutputSink } from '../../../src/exec/driver.ts'
import { ServiceRecords } from '../../../src/exec/service/records.ts'
import { noFiles } from './no-files.ts'

let count = 0
const dataDirs: string[] = []

/** For tests that close a driver without disposing of its data directory. */
export function removeDataDirs(): void {
  for (const dir of dataDirs.splice(0)) rmSync(dir, { recursive: true, force: true })
}

/** Opens a driver with its own identity and a data directory that is removed with it. */
export async function openDockerDriver(options: {
  readonly env: Readonly<Record<string, string>>
  readonly output: OutputSink
  readonly nodeId?: string
  /** A directory that the caller owns, and that is not removed. */
  readonly dataDir?: string
}): Promise<DockerRuntime & { readonly dataDir: string }> {
  const read = readConfig({}, options.env)
  assert(read.ok, 'the configuration of a test is valid')
  const { config } = read
  const dataDir = options.dataDir ?? mkdtempSync(join(tmpdir(), 'fnd-docker-'))
  if (options.dataDir === undefined) dataDirs.push(dataDir)
  const unique = `${process.pid}-${Date.now()}`
  const parts = openDocker({
    files: noFiles,
    records: new ServiceRecords({ output: () => undefined }),
    dataDir,
    nodeId: options.nodeId ?? `test-${unique}-${count++}`,
    config: config.docker,
    limits: config.exec,
    responseLimits: {
      headBytesMax: config.limits.responseHeaderBytesMax,
      bodyBytesMax: config.limits.responseBytesMax,
    },
    output: options.output,
    resumeLog: async () => new DisposableStack(),
    stopTimeoutMsOf: () => undefined,
    keepPolicy: { wantedOf: () => undefined, catchUp: async () => true },
    serverSettings: '',
    clock: systemClock,
    credentials: () => [],
    checkSyslog: async () => undefined,
    newId: () => `${unique}-${count++}`,
    log: await makeLogger({ level: 'silent', format: 'json' }),
  })
  return {
    ...parts,
    dataDir,
    [Symbol.asyncDispose]: async () => {
      await parts[Symbol.asyncDispose]()
      if (options.dataDir === undefined) rmSync(dataDir, { recursive: true })
    },
  }
}
