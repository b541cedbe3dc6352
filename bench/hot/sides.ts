/** Starts the servers that `hot` compares. Their code is in `fixtures`. */
import { cpSync, mkdirSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { freePort } from '../../test/launcher.ts'
import type { BenchFnd } from '../fnd.ts'
import { startBehindNginx } from '../front.ts'

export const forms = { plain: 'plain function', fetch: 'fetch handler', lambda: 'Lambda handler' }
export type Form = keyof typeof forms

export const baselines = { bun: 'nginx + Bun', node: 'nginx + Node', workerd: 'workerd' }
export type Baseline = keyof typeof baselines

export interface Side {
  readonly name: string
  readonly url: string
  /** The processes of the proxy. workerd has none. */
  readonly frontPids: readonly number[]
  readonly functionPids: () => Promise<readonly number[]>
}

const fixtures = join(import.meta.dir, 'fixtures')

export async function deployForm(fnd: BenchFnd, form: Form): Promise<Side> {
  const source = readFileSync(join(fixtures, `${form}.mjs`), 'utf8')
  // A Lambda handler would otherwise get a process for each client, and the other forms do not.
  const concurrency = form === 'lambda' ? ['--concurrency', '100'] : []
  const { url, fn_id } = await fnd.deploy(form, source, ['--idle-timeout', '3600', ...concurrency])
  return {
    name: `fnd, ${forms[form]}`,
    url,
    frontPids: [fnd.pid],
    functionPids: async () => (await fnd.describe(fn_id)).instances.map(({ pid }) => pid),
  }
}

/** Its files are in a new directory in `parent`, and `stack` stops it. */
export async function startBaseline(
  baseline: Baseline,
  parent: string,
  stack: AsyncDisposableStack,
): Promise<Side> {
  const dir = join(parent, baseline)
  mkdirSync(dir)
  cpSync(fixtures, dir, { recursive: true })
  if (baseline === 'workerd') return startWorkerd(dir, stack)
  const program = baseline === 'bun' ? process.execPath : 'node'
  const { nginx, pid } = await startBehindNginx(dir, [program, `${baseline}.mjs`], stack)
  return {
    name: baselines[baseline],
    url: `http://127.0.0.1:${nginx.port}/`,
    frontPids: nginx.side.pids(),
    functionPids: async () => [pid],
  }
}

/** workerd is no dependency of fnd, so it is installed for each run. */
async function startWorkerd(dir: string, stack: AsyncDisposableStack): Promise<Side> {
  await Bun.$`npm install --ignore-scripts --no-audit --prefer-offline`.cwd(dir).quiet()
  const program: string = createRequire(join(dir, 'package.json'))('workerd').default
  const address = `127.0.0.1:${await freePort()}`
  const command = [program, 'serve', 'workerd.capnp', '--socket-addr', `http=${address}`]
  const server = stack.use(Bun.spawn(command, { cwd: dir, stderr: 'inherit' }))
  const url = `http://${address}/`
  while ((await fetch(url).catch(() => undefined)) === undefined) {
    if (server.exitCode !== null || server.signalCode !== null) throw new Error('workerd has ended')
    await Bun.sleep(20)
  }
  return { name: baselines.workerd, url, frontPids: [], functionPids: async () => [server.pid] }
}
