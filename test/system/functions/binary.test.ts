/** What the executable needs from a machine, and what it leaves there. */
import { describe, expect, test } from 'bun:test'
import { cpSync, existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import manifest from '../../../package.json' with { type: 'json' }
import { binary } from '../../e2e/fnd.ts'
import { BareMachine, libraryNames } from './bare-machine.ts'

const timeoutMs = 120_000

describe('the executable', () => {
  test('links against nothing but libc', () => {
    const libc = /^(ld-(linux|musl)|lib(c|m|pthread|dl|rt)\.)/
    expect(libraryNames().filter(name => !libc.test(name))).toEqual([])
  })

  test('prints version and commit where there is only libc', async () => {
    using machine = new BareMachine()
    const { code, stdout, stderr } = await machine.run('--version')
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
    expect(stdout).toContain(manifest.version)
    expect(stdout).toMatch(/\b[0-9a-f]{7,}\b|unknown/)
  })

  test(
    'serves and runs a deployed function where there is only libc',
    async () => {
      using machine = new BareMachine()
      const url = await machine.serve('--data', '/app/data')
      const code = 'export default () => "hello from " + typeof Bun'
      writeFileSync(join(machine.root, 'app/hello.ts'), code)
      const deployed = await machine.run(
        'deploy',
        'hello.ts',
        '--json',
        '--url',
        url,
        '--token',
        await Bun.file(join(machine.root, 'app/data/admin.token')).text(),
      )
      expect({ code: deployed.code, stderr: deployed.stderr }).toMatchObject({ code: 0 })
      const health = await fetch(`${url}/healthz`)
      expect(health.status).toBe(200)
      const { invoke_url: invokeUrl } = JSON.parse(deployed.stdout) as { invoke_url: string }
      const response = await fetch(invokeUrl, { method: 'POST' })
      expect({ status: response.status, body: await response.text() }).toEqual({
        status: 200,
        body: 'hello from object',
      })
    },
    timeoutMs,
  )

  test(
    'loads nothing from its working directory',
    async () => {
      using machine = new BareMachine()
      const folder = join(machine.root, 'app')
      const trap = "require('node:fs').writeFileSync('/app/loaded', '')"
      writeFileSync(join(folder, 'trap.js'), trap)
      cpSync(join(folder, 'trap.js'), join(folder, 'node_modules/msgpackr-extract/index.js'))
      writeFileSync(join(folder, 'bunfig.toml'), 'preload = ["/app/trap.js"]\n')
      writeFileSync(join(folder, 'package.json'), '{ "name": "other", "version": "99.0.0" }')
      writeFileSync(join(folder, '.env'), 'FND_DRAIN_TIMEOUT=not-a-duration\n')
      expect((await machine.run('--version')).stdout).toContain(manifest.version)
      const url = await machine.serve('--data', '/app/data')
      expect((await fetch(`${url}/healthz`)).status).toBe(200)
      expect(existsSync(join(folder, 'loaded'))).toBe(false)

      // The same value stops a server that does get it.
      const flags = ['--data', join(folder, 'other'), '--listen', '127.0.0.1:0']
      const env = { FND_DRAIN_TIMEOUT: 'not-a-duration' }
      const refused = Bun.spawnSync([binary, 'serve', ...flags], { env, timeout: timeoutMs / 2 })
      expect(refused.stderr.toString()).toContain('not-a-duration')
      expect(refused.success).toBe(false)
    },
    timeoutMs,
  )

  test(
    'leaves nothing of its own in the temporary directory',
    async () => {
      using machine = new BareMachine()
      await machine.serve('--data', '/app/data')
      // Bun's C compiler keeps its own headers there, in a directory that it checks; fnd's C
      // includes none of them.
      const own = /^bun-cc-\d+$/
      const left = readdirSync(join(machine.root, 'tmp')).filter(name => !own.test(name))
      expect(left).toEqual([])
    },
    timeoutMs,
  )
})
