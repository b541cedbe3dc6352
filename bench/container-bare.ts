/** The baseline: the same containers, started without fnd. */
import { chmodSync, lstatSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type Docker from 'dockerode'
import { assert } from '../src/base/errors.ts'
import { readConfig } from '../src/config/config.ts'
import { createOptions } from '../src/exec/docker/container/container-spec.ts'
import { requestText, timedRequest } from './figures.ts'

export interface BareContainer {
  readonly socket: string
  readonly container: Docker.Container
}

let started = 0

/** Creates and starts a container with the driver's options, and waits for its socket. */
export async function startBare(
  docker: Docker,
  dir: string,
  image: string,
): Promise<BareContainer> {
  started += 1
  const name = `bare-${started}`
  const iofs = join(dir, name)
  mkdirSync(iofs)
  chmodSync(iofs, 0o777)
  const read = readConfig({}, {})
  assert(read.ok, 'the default configuration is valid')
  const { exec, docker: config } = read.config
  const options = createOptions({
    spec: { ...bareSpec, image },
    containerId: name,
    nodeId: 'bench',
    image,
    env: { FN_FORMAT: 'http-stream', FN_LISTENER: 'unix:/tmp/iofs/lsnr.sock' },
    iofsSource: iofs,
    network: 'bridge',
    config,
    limits: exec,
    userProcessesMax: undefined,
    daemon: { isPodman: false, hasSelinux: false, hasCpuWeights: false },
  })
  const container = await docker.createContainer(options)
  await container.start()
  const socket = join(iofs, 'lsnr.sock')
  while (lstatSync(socket, { throwIfNoEntry: false }) === undefined) await Bun.sleep(1)
  return { socket, container }
}

const bareSpec = {
  purpose: 'instance',
  process: 'web',
  key: '',
  fnId: '',
  fnName: '',
  appId: '',
  appName: '',
  memoryMb: 128,
  timeoutMs: 30_000,
  idleTimeoutMs: 30_000,
  env: {},
  concurrency: 1,
  instancesMin: 0,
  instancesMax: 1,
  network: 'host',
  format: 'http-stream',
  dialect: 'fn',
  pull: 'never',
  pauseAfterMs: Number.POSITIVE_INFINITY,
  syslogUrl: '',
} as const

/** Times a container from the create request to the first response byte. */
export async function bareTrial(docker: Docker, dir: string, image: string): Promise<number> {
  const startedMs = performance.now()
  const { socket, container } = await startBare(docker, dir, image)
  const request = requestText('POST', '/call')
  const { firstByteMs } = await timedRequest({ unix: socket }, request, startedMs)
  await container.remove({ force: true })
  return firstByteMs
}

/** Times `docker run --rm` of a command that prints immediately, until its first byte. */
export async function runTrial(host: string, command: readonly string[]): Promise<number> {
  const startedMs = performance.now()
  const child = Bun.spawn(['docker', '--host', host, 'run', '--rm', ...command], {
    stdin: 'ignore',
    stdout: 'pipe',
    stderr: 'inherit',
  })
  const reader = child.stdout.getReader()
  const { done } = await reader.read()
  const firstByteMs = performance.now() - startedMs
  reader.releaseLock()
  if ((await child.exited) !== 0 || done) throw new Error('docker run failed')
  return firstByteMs
}
