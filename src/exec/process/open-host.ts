/** Prepares this host for the process driver: the run directory, the sandbox and the cgroups. */

import { createHash } from 'node:crypto'
import { mkdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import type { ExecConfig } from '../../config/config.ts'
import { openFilesHardMax } from '../host.ts'
import { removeTree } from '../remove-tree.ts'
import { Reaper } from './child.ts'
import { openCgroups } from './open-cgroups.ts'
import { killAll, pidsWithEnv, pidsWithUid } from './proc.ts'
import { writeRunFiles, writeRuntimeCommands } from './run-files.ts'
import { openSandbox, plainSandbox } from './sandbox.ts'
import type { ProcessHost } from './sandboxed-process.ts'
import { UidRange } from './uids.ts'

export interface HostOptions {
  readonly dataDir: string
  readonly config: ExecConfig
  /** Called if fnd's systemd unit forbids it to create cgroups. */
  readonly onNotDelegated?: (detail: string) => void
  /** Confines less than the host allows; for tests and for `fnd run`. */
  readonly levelMax?: 'namespaces' | 'process'
}

export interface OpenedHost {
  readonly host: ProcessHost
  readonly runDir: string
  /** Why the host allows no namespaces or no cgroups. */
  readonly refusals: { readonly namespaces: string; readonly cgroups: string }
}

/** `sun_path` holds 107 bytes; the process's name and the FDK's `lsnr.sock.tmp` need this many. */
const socketNameBytes = 40
const sunPathBytesMax = 107

/** Removes what an earlier fnd left on this data directory. Rejects with `FndError`. */
export async function openHost(options: HostOptions): Promise<OpenedHost> {
  const runDir = join(options.dataDir, 'run')
  const hash = createHash('sha256').update(options.dataDir).digest()
  const name = `fnd-${hash.toString('hex').slice(0, 12)}`
  const socketsDir = socketsDirFor(runDir, name)
  // They may still be writing below `runDir`.
  const findLeft = () => pidsWithEnv(`FN_LISTENER=unix:${socketsDir}/`)
  for (let left = findLeft(), tries = 0; left.length > 0 && tries < 100; tries++) {
    killAll(left)
    await Bun.sleep(10)
    left = findLeft()
  }
  removeTree(runDir)
  const sandboxOptions = await writeRunFiles(runDir)
  const { sandbox, refusal } =
    options.levelMax === 'process'
      ? { sandbox: plainSandbox(sandboxOptions), refusal: 'namespaces are turned off' }
      : openSandbox(sandboxOptions)
  if (options.config.isIsolationRequired && sandbox.level !== 'namespaces') {
    throw new FndError('isolation-missing', { detail: refusal })
  }
  writeRuntimeCommands(sandboxOptions.binDir, sandbox.fndPath)
  const groups = openCgroups(name, options.onNotDelegated)
  const uids = new UidRange(hash.readUInt16BE(0) & 0xfff)
  await groups.cgroups?.sweep()
  if (sandbox.level === 'namespaces') killAll(pidsWithUid(uids.first, uids.count))
  removeTree(socketsDir)
  mkdirSync(socketsDir, { recursive: true, mode: 0o700 })
  const { pidsMax, tmpBytesMax } = options.config
  const openFilesMax = Math.min(options.config.openFilesMax, openFilesHardMax())
  const host: ProcessHost = {
    sandbox,
    cgroups: groups.cgroups,
    uids,
    reaper: new Reaper(),
    limits: { pidsMax, openFilesMax, tmpBytesMax },
    openFilesHardMax: openFilesHardMax(),
    socketsDir,
  }
  return { host, runDir, refusals: { namespaces: refusal, cgroups: groups.refusal } }
}

/** Under the data directory, unless its path is too long for a socket. */
function socketsDirFor(runDir: string, name: string): string {
  const dir = join(runDir, 'io')
  const isShort = Buffer.byteLength(dir) + socketNameBytes <= sunPathBytesMax
  return isShort ? dir : join(tmpdir(), name)
}
