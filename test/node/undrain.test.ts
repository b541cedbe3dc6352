/** These tests send no request to a service, because a request would start it. */
import { expect, test } from 'bun:test'
import type { WireService } from '../../src/wire/services.ts'
import { serverOfFile } from '../api/access/server.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'
import { until } from '../until.ts'

const fnd = await serverOfFile()

/** Each process of the service holds a request to the test open, and crashes at its response. */
function openProject() {
  const running = new Set<() => void>()
  const listener = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    fetch({ signal }) {
      const { promise, resolve } = Promise.withResolvers<Response>()
      const crash = (): void => {
        running.delete(crash)
        resolve(new Response())
      }
      running.add(crash)
      signal.addEventListener('abort', crash)
      return promise
    },
  })
  const user = new InProcessWorkspace(fnd, {
    'web/Procfile': 'web: node web.mjs',
    'web/web.mjs': `Bun.serve({ port: process.env.PORT, fetch: () => new Response() })
      fetch('${listener.url}').then(() => process.exit(1), () => undefined)`,
  })
  return {
    user,
    running,
    async [Symbol.asyncDispose]() {
      user[Symbol.dispose]()
      await listener.stop(true)
    },
  }
}

test('a single server keeps its web services running after a drain and an undrain', async () => {
  await using project = openProject()
  const { user, running } = project
  await user.ok('deploy web --app shop')
  await until(() => running.size === 1, 'the service runs')
  await user.ok('nodes drain 1')
  await user.ok('nodes undrain 1')

  for (const crash of running) crash()
  await until(() => running.size === 1, 'the crashed service starts again', 20_000)
  await user.ok('deploy web --app blog')
  await until(() => running.size === 2, 'the new service runs')
  expect((await user.run('status')).code).toBe(0)
})

test('a service that only a drained node could start is down until the undrain', async () => {
  await using project = openProject()
  const { user, running } = project
  const stateOf = async () =>
    (await fnd.ok('GET /fnd/v1/services')).items.find(
      (one: WireService) => one.function === 'wiki/web',
    )
  await user.ok('deploy web --app wiki')
  await until(() => running.size === 1, 'the service runs')
  await user.ok('nodes drain 1')

  // The node may restart the service until it has given it up, a moment after the drain.
  await until(
    async () => {
      for (const crash of running) crash()
      return (await stateOf()).reason === 'its node is drained'
    },
    'the service is down',
    20_000,
  )
  expect((await user.run('status')).stdout).toMatch(/wiki\/web is down.*fnd nodes undrain/s)

  await user.ok('nodes undrain 1')
  await until(() => running.size === 1, 'the service starts again')
})
