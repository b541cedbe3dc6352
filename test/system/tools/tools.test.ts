/** Common programs of the host give the same results in a function and a service as outside fnd. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { chmodSync, cpSync } from 'node:fs'
import { join } from 'node:path'
import { prepareSystem } from '../../../scripts/system-packages.ts'
import { baseEnv } from '../../../src/exec/process/specs/environment.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { deployService } from '../../exec/service/setup.ts'
import { inRunnerNetwork } from '../runner-network.ts'
import { toolScripts } from './scripts.ts'

const fnd = new Fnd()
const fields = { memory: 1024, timeout: 100 }

beforeAll(async () => {
  expect(await prepareSystem(['test/system/tools/packages.txt'], inRunnerNetwork)).toBeUndefined()
  await fnd.start()
}, 1_200_000)
afterAll(() => fnd[Symbol.asyncDispose]())

async function runOnHost(script: string): Promise<string> {
  using work = new Workspace(fnd)
  chmodSync(work.dir, 0o777)
  const asNobody = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups']
  const child = Bun.spawn([...asNobody, 'sh', '-ec', script], {
    cwd: work.dir,
    env: { ...baseEnv, HOME: work.dir, TMPDIR: work.dir },
    stderr: 'pipe',
  })
  const [output, errors] = await Promise.all([child.stdout.text(), child.stderr.text()])
  expect(await child.exited, errors).toBe(0)
  return output
}

test.each(Object.entries(toolScripts))('%s gives the same result', async (name, script) => {
  const expected = await runOnHost(script)
  const args = JSON.stringify(['-ec', `cd $(mktemp -d); ${script}`])
  const code = `(({ status, stdout, stderr }) => String(status === 0 ? stdout : stderr))(
    require('child_process').spawnSync('sh', ${args}))`
  const source = `export default () => ${code}`
  const { url } = await fnd.deploy(name.toLowerCase(), { source }, fields)
  expect(await (await fetch(url)).text()).toBe(expected)
  expect(await (await deployService(fnd, {}, fields)).run(code)).toBe(expected)
})

test('a function with the default limit on processes prints a page with Playwright', async () => {
  using work = new Workspace(fnd, {
    'print.mjs': `import { chromium } from 'playwright-core'
      export default async () => {
        await using browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
        const page = await browser.newPage()
        await page.setContent('<h1>Dear Ada</h1>')
        return new Response(await page.pdf())
      }`,
  })
  const playwright = 'node_modules/playwright-core'
  const installed = join(import.meta.dir, '../../..', playwright)
  cpSync(installed, join(work.dir, playwright), { recursive: true, dereference: true })
  await work.ok('deploy print.mjs --memory 512 --timeout 100')
  expect(await work.get('/t/default/print')).toStartWith('%PDF-')
})
