/** Opens `Images` on a real daemon and registry, with per-app credentials set by the test. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { FndError } from '../../../src/base/errors.ts'
import { systemClock } from '../../../src/base/time/clock.ts'
import { readConfig } from '../../../src/config/config.ts'
import { Engine } from '../../../src/exec/docker/daemon/engine.ts'
import type { AppCredential } from '../../../src/exec/docker/images/credentials.ts'
import { type ImageSpec, Images } from '../../../src/exec/docker/images/images.ts'
import type { Daemon } from './daemon.ts'
import { makeImage } from './images.ts'
import { noFiles } from './no-files.ts'
import type { Registry } from './registry.ts'

export interface Node extends AsyncDisposable {
  readonly images: Images
  readonly engine: Engine
  readonly dataDir: string
  readonly logLines: string[]
  /** Advances the clock. */
  advanceClock(ms: number): void
  /** Closes this node, and opens another on the same data directory. */
  reopen(): Promise<Node>
}

export interface NodeOptions {
  readonly env?: Readonly<Record<string, string>>
  /** Keyed by app. */
  readonly credentials?: Readonly<Record<string, readonly AppCredential[]>>
  readonly graceMs?: number
  /** The text of Docker's own configuration file. */
  readonly dockerFile?: string
  readonly dataDir?: string
}

export function openNode(daemon: Pick<Daemon, 'host'>, options: NodeOptions = {}): Node {
  const dataDir = options.dataDir ?? mkdtempSync(join(tmpdir(), 'fnd-images-'))
  if (options.dockerFile !== undefined)
    writeFileSync(join(dataDir, 'config.json'), options.dockerFile)
  const env = { DOCKER_HOST: daemon.host, DOCKER_CONFIG: dataDir, ...options.env }
  const read = readConfig({}, env)
  if (!read.ok) throw new Error(read.errors.join('; '))
  const { docker: config } = read.config
  const engine = new Engine({ config, onState: () => undefined })
  const logLines: string[] = []
  let skippedMs = 0
  const images = new Images({
    files: noFiles,
    engine,
    config,
    dataDir,
    log: pino({ base: null, level: 'debug' }, { write: line => void logLines.push(line) }),
    clock: {
      nowMs: () => systemClock.nowMs() + skippedMs,
      monotonicMs: () => systemClock.monotonicMs() + skippedMs,
    },
    credentials: appId => options.credentials?.[appId] ?? [],
    ...(options.graceMs === undefined ? {} : { removalGraceMs: options.graceMs }),
  })
  const close = async () => {
    await images.close()
    engine.close()
  }
  return {
    images,
    engine,
    dataDir,
    logLines,
    advanceClock: ms => {
      skippedMs += ms
    },
    reopen: async () => {
      await close()
      return openNode(daemon, { ...options, dataDir })
    },
    [Symbol.asyncDispose]: async () => {
      await close()
      rmSync(dataDir, { recursive: true, force: true })
    },
  }
}

export function specOf(image: string, more: Partial<ImageSpec> = {}): ImageSpec {
  return { appId: 'app', fnId: 'fn', image, pull: 'missing', ...more }
}

/** Resolves to `ok`, or to the fnd error that the promise rejected with. */
export async function outcomeOf(work: Promise<unknown>): Promise<FndError | 'ok'> {
  try {
    await work
    return 'ok'
  } catch (cause) {
    if (cause instanceof FndError) return cause
    throw cause
  }
}

let count = 0

/** Creates an image with a unique id, tagged `made:<number>`. Returns the tag and the id. */
export async function newImage(
  daemon: Pick<Daemon, 'docker'>,
  changes: readonly string[] = [],
): Promise<{ name: string; id: string }> {
  count += 1
  const tag = String(count)
  const own = ['ENTRYPOINT ["/bin/sh"]', `LABEL number=${tag}`, ...changes]
  const id = await makeImage(daemon.docker, { base: 'shell', repo: 'made', tag, changes: own })
  return { name: `made:${tag}`, id }
}

/** A fresh image in the registry, and not in the daemon. */
export async function pushNewImage(
  daemon: Daemon,
  registry: Registry,
  path: string,
  changes: readonly string[] = [],
): Promise<{ name: string; id: string }> {
  const { name, id } = await newImage(daemon, changes)
  const full = await registry.push(daemon.docker, name, path)
  await daemon.docker.getImage(name).remove()
  return { name: full, id }
}
