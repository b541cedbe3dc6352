/**
 * podman's Docker-compatible socket, as root. With cgroup v1 it does not report why a container was
 * killed; otherwise the driver contract holds.
 */

import { afterAll, afterEach, beforeAll, expect, test } from 'bun:test'
import type { Instance } from '../../../src/exec/driver.ts'
import { Collector, call, noSignal, refusal, specOf } from '../../contract/driver.ts'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { openDockerDriver } from './docker-driver.ts'
import { followProgress, makeImages } from './images.ts'
import { startPodman } from './podman.ts'

const startTimeoutMs = 120_000
const output = new Collector()
let service: Awaited<ReturnType<typeof startPodman>>
let docker: Awaited<ReturnType<typeof openDockerDriver>>
const instances: Instance[] = []
let count = 0

beforeAll(async () => {
  service = await startPodman()
  await using daemon = await Daemon.start()
  await makeImages(daemon.docker, ['fn-contract'])
  const archive = await daemon.docker.getImage('fn-contract:1').get()
  await followProgress(service.docker, await service.docker.loadImage(archive))
  const env = { DOCKER_HOST: service.host, FND_NETWORK_POOL_SIZE: '0' }
  docker = await openDockerDriver({ env, output })
}, startTimeoutMs)

afterEach(async () => {
  await Promise.all(instances.splice(0).map(instance => instance.stop(0)))
})
afterAll(async () => {
  await docker[Symbol.asyncDispose]()
  expect(service.cli('ps', '-aq')).toBe('')
  await service.stop()
})

async function start(env: Readonly<Record<string, string>> = {}): Promise<Instance> {
  count += 1
  const spec = specOf('fn-contract:1', { env, network: 'none' })
  await docker.driver.prepare(spec)
  const instance = await docker.driver.start(spec, `podman-${count}`, noSignal)
  instances.push(instance)
  return instance
}

test('a podman container responds, and its output arrives', async () => {
  const instance = await start({ COLOUR: 'grün' })
  expect(await (await call(instance, {}, { body: 'hello' })).text()).toBe('hello')
  const env = (await (await call(instance, { 'x-do': 'env' })).json()) as Record<string, string>
  expect(env).toMatchObject({ COLOUR: 'grün', FN_FORMAT: 'http-stream' })
  await call(instance, { 'x-do': 'log' })
  await until(() => output.of(instance.id, 'stderr') !== '', 'stderr arrives')
  expect(output.of(instance.id, 'stderr')).toContain('to stderr\n')
})

test('a container is paused, resumed and stopped', async () => {
  const instance = await start({ MODE: 'polite' })
  await instance.pause?.()
  expect(service.cli('ps', '-a', '--format', '{{.Status}}')).toMatch(/paused/i)
  await instance.resume?.()
  expect((await call(instance)).status).toBe(200)
  await instance.stop(10_000)
  expect(await instance.exited).toMatchObject({ code: 5, signal: null })
})

test('a crash and a failed start are reported with their reasons', async () => {
  const instance = await start()
  await expect(call(instance, { 'x-do': 'crash' })).rejects.toThrow()
  expect(await instance.exited).toMatchObject({ code: 7, outOfMemory: false })
  const { code, text } = await refusal(start({ MODE: 'exit' }))
  expect({ code, text }).toMatchObject({ code: 'init-failed' })
  expect(text).toContain('cannot start today')
})

test('a missing image is refused', async () => {
  const { code } = await refusal(
    docker.driver.prepare(specOf(`127.0.0.1:${await freePort()}/missing:1`)),
  )
  expect(code).not.toBe('internal')
})
