/** These tests send no request to a service, because a request would start it. */
import { afterAll, expect, test } from 'bun:test'
import { openServer } from '../api/access/server.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'
import { until } from '../until.ts'

const fnd = await openServer()
afterAll(() => fnd.close())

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
