/** The sandbox stops all functions when the server is killed. */

import { describe, expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { descendants, programOf } from '../../e2e/fnd.ts'
import { expectNothingLeft, sleeper, sleepFor, startFnd } from '../../e2e/life-setup.ts'
import { isAlive } from '../../processes.ts'
import { until } from '../../until.ts'

const fixture = (name: string) =>
  readFileSync(join(import.meta.dir, '../../e2e/fixtures', name), 'utf8')

describe('kill -9', () => {
  test('leaves no process, and nothing else after the next start', async () => {
    const fnd = await startFnd()
    const plain = await fnd.deploy('plain', sleeper)
    const parent = await fnd.deploy('parent', {
      source: `import { spawn } from 'node:child_process'
        export default () => {
          for (let i = 0; i < 3; i++) {
            spawn('/bin/sleep', ['1000'], { detached: true, stdio: 'ignore' }).unref()
          }
          return 'spawned'
        }`,
    })
    const stubborn = await fnd.deploy('stubborn', {
      source: `for (const name of ['SIGTERM', 'SIGINT', 'SIGHUP']) process.on(name, () => {})
        export default () => 'here'`,
    })
    const program = await fnd.deploy('program', programOf(fixture('contract.js')))
    for (const fn of [plain, parent, stubborn, program]) {
      expect((await fetch(fn.url, { method: 'POST' })).status).toBe(200)
    }
    const running = fetch(plain.url, sleepFor(20_000)).catch(() => undefined)
    await until(async () => (await fnd.describe(plain.id)).busy === 1, 'a call runs')
    const processes = descendants(fnd.pid)
    // Four instances with their inits and children, and the spares.
    expect(processes.length).toBeGreaterThanOrEqual(10)
    fnd.process.kill('SIGKILL')
    await fnd.process.exited
    await until(() => !processes.some(isAlive), 'all function processes have exited')
    await running
    await fnd.start()
    for (const fn of [plain, parent, stubborn, program]) {
      const response = await fetch(`${fnd.url}/t/e2e/${new URL(fn.url).pathname.split('/')[3]}`)
      expect(response.status).toBe(200)
      await response.arrayBuffer()
    }
    expect(await fnd.stop()).toBe(0)
    expectNothingLeft(fnd)
  })
})
