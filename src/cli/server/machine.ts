/** The checks of `fnd doctor` that need no server. */
import { accessSync, constants, existsSync, readFileSync, statfsSync } from 'node:fs'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { availableParallelism, freemem, platform, tmpdir, totalmem } from 'node:os'
import { dirname, join } from 'node:path'
import { mebibyte } from '../../base/parse/size.ts'
import { whySuperseded } from '../../cluster/recovery/markers.ts'
import { type Config, readConfig } from '../../config/config.ts'
import type { Env } from '../../config/reader.ts'
import { parseSettings, servicePaths } from '../../config/service.ts'
import type { CertificatePaths } from '../../config/tls.ts'
import { Engine } from '../../exec/docker/daemon/engine.ts'
import { probeDaemon } from '../../exec/docker/own-containers.ts'
import { type Check, checksOf } from '../../health/checks.ts'
import { diskProblems, diskUsage } from '../../health/disk.ts'
import { fileSystemCheck, mountProblems } from '../../health/file-system.ts'
import { btrfsChecks } from '../../status/btrfs-checks.ts'
import { daemonChecks } from '../../status/doctor.ts'
import { loadCertificate } from '../../tls/files.ts'
import { certificateProblems } from '../../tls/health.ts'
import { hasService } from '../service/find.ts'
import type { Session } from '../session.ts'
import { openNode } from './serve.ts'

/** Checks whether a server could run here with the settings of this environment. */
export async function checkMachine(session: Session): Promise<Check[]> {
  const general = [checkPlatform(), checkMemory(), checkTemporary()]
  const read = readConfig({}, settingsOf(session.host.env))
  if (!read.ok) {
    const errors = read.errors.map(note => ({ name: 'settings', status: 'fail', note }) as const)
    return [...general, ...errors]
  }
  const { config } = read
  const tried = await orFailure('function', () => checkFunction(session, config))
  return [
    ...general,
    ...config.warnings.map((note): Check => ({ name: 'settings', status: 'warn', note })),
    ...(await orFailure('disk', async () => checkDataDir(config.dataDir))),
    ...(await Promise.all((config.tls?.files ?? []).map(checkCertificate))).flat(),
    ...(isAboutService(session.host.env) ? withoutCgroups(tried) : tried),
    ...(await checkDaemon(config)),
  ]
}

/**
 * Failures are only warnings, because the server may run as another user, who has access to the
 * daemon.
 */
async function checkDaemon({ docker: config }: Config): Promise<Check[]> {
  const engine = new Engine({ config, onState: () => undefined })
  try {
    const checks = await daemonChecks(engine, () => probeDaemon(engine, config))
    return checks.map(check => (check.status === 'fail' ? { ...check, status: 'warn' } : check))
  } finally {
    engine.close()
  }
}

/** For root the checks are about the installed service, unless FND_DATA is set. */
function isAboutService(env: Env): boolean {
  return process.getuid?.() === 0 && env.FND_DATA === undefined && hasService()
}

/** The test node runs in the caller's cgroup, which says nothing about that of the unit. */
function withoutCgroups(checks: readonly Check[]): Check[] {
  return [
    ...checks.filter(({ name }) => name !== 'isolation: memory' && name !== 'isolation: cpu'),
    {
      name: 'isolation: memory and cpu',
      status: 'warn',
      note: 'not checked, because they depend on the cgroup of the running service',
      hint: 'run fnd doctor again after: systemctl start fnd',
    },
  ]
}

function settingsOf(env: Env): Env {
  if (!isAboutService(env)) return env
  const { settings, stateDir } = servicePaths
  const text = existsSync(settings) ? readFileSync(settings, 'utf8') : ''
  return { FND_DATA: stateDir, ...parseSettings(text), ...env }
}

async function orFailure(name: string, check: () => Promise<Check[]>): Promise<Check[]> {
  try {
    return await check()
  } catch (cause) {
    return [{ name, status: 'fail', note: (cause as Error).message }]
  }
}

/** A data directory that does not exist yet is judged by its nearest parent. */
function checkDataDir(dir: string): Check[] {
  if (!existsSync(dir)) return checkDataDir(dirname(dir))
  const superseded = whySuperseded(dir)
  if (superseded !== undefined) return [{ name: 'data', status: 'fail', note: superseded }]
  const usage = diskUsage(dir)
  const free = `${Math.floor(usage.freeBytes / mebibyte)} MB free in ${dir}`
  return [
    ...checksOf('disk', [...diskProblems(usage, dir), ...mountProblems(dir)], free),
    fileSystemCheck(dir),
    ...btrfsChecks(dir),
  ]
}

function checkCertificate(paths: CertificatePaths): Promise<Check[]> {
  return orFailure(`certificate ${paths.cert}`, async () => {
    const loaded = await loadCertificate(paths)
    const status = { ...loaded, source: 'file', path: paths.cert, dueMs: 0, error: '' } as const
    const valid = `valid until ${new Date(loaded.notAfterMs).toISOString()}`
    return checksOf(`certificate ${paths.cert}`, certificateProblems(status, Date.now()), valid)
  })
}

/**
 * Runs the checks on a temporary node. That node gets only the settings for functions, so that it
 * joins no cluster and touches nothing that the real server owns.
 */
async function checkFunction(session: Session, { exec }: Config): Promise<Check[]> {
  const data = await mkdtemp(join(tmpdir(), 'fnd-doctor-'))
  try {
    const flags = { listen: '127.0.0.1:0', peerListen: '127.0.0.1:0', data, logLevel: 'fatal' }
    const read = readConfig(flags, { DOCKER_HOST: 'none' })
    if (!read.ok) throw new Error(read.errors.join('; '))
    const config = { ...read.config, stateDir: data, exec: { ...exec, spareRuntimes: 0 } }
    await using node = (await openNode(config, { portHint: 'try again' })).node
    const token = await readFile(join(data, 'admin.token'), 'utf8')
    const { client } = session.at(node.url, token.trim())
    const { checks } = await client.request('GET /fnd/v1/doctor')
    return checks.filter(({ name }) => name === 'function' || name.startsWith('isolation'))
  } finally {
    await rm(data, { recursive: true, force: true })
  }
}

function checkPlatform(): Check {
  const note = `${platform()} on ${process.arch}, ${availableParallelism()} cpus`
  return platform() === 'linux'
    ? { name: 'platform', status: 'ok', note }
    : {
        name: 'platform',
        status: 'warn',
        note,
        hint: 'functions are only isolated on Linux; use this system for development only',
      }
}

function checkMemory(): Check {
  const note = `${Math.floor(freemem() / mebibyte)} of ${Math.floor(totalmem() / mebibyte)} MB free`
  return freemem() > 256 * mebibyte
    ? { name: 'memory', status: 'ok', note }
    : { name: 'memory', status: 'warn', note, hint: 'free some memory, or lower --memory' }
}

function checkTemporary(): Check {
  const dir = tmpdir()
  try {
    accessSync(dir, constants.W_OK)
  } catch (cause) {
    const note = `${dir}: ${(cause as Error).message}`
    return {
      name: 'temporary files',
      status: 'fail',
      note,
      hint: 'set TMPDIR to another directory',
    }
  }
  const stat = statfsSync(dir)
  const freeMb = Math.floor((stat.bavail * stat.bsize) / mebibyte)
  const note = `${freeMb} MB free in ${dir}`
  return freeMb > 256
    ? { name: 'temporary files', status: 'ok', note }
    : { name: 'temporary files', status: 'warn', note, hint: 'free disk space, or set TMPDIR' }
}
