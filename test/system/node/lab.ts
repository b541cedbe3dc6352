/** Runs a sample under Node, as a function, or in a web service. */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { bareEnv, runCli } from '../../cli/run-cli.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { inRunnerNetwork } from '../runner-network.ts'
import { makeCertificates } from './certificates.ts'
import { startDatabases } from './databases.ts'

export const samplesDir = join(import.meta.dir, 'samples')

export type Observations = Readonly<Record<string, unknown>>
export type Lab = Awaited<ReturnType<typeof openLab>>

const cache = '/var/cache/fnd-tests'

/** Arguments: the directory of the samples, and that for their packages. */
const installScript = `
  [ -e "$2/installed" ] && exit
  rm -rf "$2"
  mkdir "$2"
  cp "$1"/package*.json "$2"
  cd "$2"
  npm ci --prefer-offline --ignore-scripts --no-audit --no-fund
  touch installed`

/** Returns the directory that has `node_modules`. A changed lock file gets a new one. */
async function installPackages(): Promise<string> {
  const lockHash = Bun.hash(readFileSync(join(samplesDir, 'package-lock.json')))
  const dir = `${cache}/node-samples-${lockHash.toString(16)}`
  mkdirSync(cache, { recursive: true })
  const locked = [...inRunnerNetwork, 'flock', '-o', `${dir}.lock`]
  await $`${locked} sh -ec ${installScript} sh ${samplesDir} ${dir}`.quiet()
  return dir
}

export async function openLab(resources: AsyncDisposableStack) {
  function makeDir(prefix: string): string {
    const dir = mkdtempSync(prefix)
    resources.defer(() => rmSync(dir, { recursive: true, force: true }))
    return dir
  }

  const packages = await installPackages()
  const project = makeDir(`${packages}-run-`)
  cpSync(samplesDir, project, { recursive: true })
  await $`cp -al ${packages}/node_modules ${project}`
  const dataDir = makeDir(join(tmpdir(), 'fnd-samples-'))
  const tls = await makeCertificates(dataDir)
  const setup = JSON.stringify({ tls, ...(await startDatabases(dataDir, resources)) })
  const server = resources.use(await Fnd.start())

  async function run(line: string): Promise<string> {
    const { exitCode, stdout, stderr } = await runCli(line.split(' '), { server, cwd: project })
    if (exitCode !== 0) throw new Error(`fnd ${line}: ${stdout}${stderr}`)
    return stdout
  }

  async function deploy(code: string, name: string, flags: string) {
    const limits = '--memory 1024 --timeout 120'
    return JSON.parse(
      await run(`deploy ${code} --app samples --name ${name} ${limits} ${flags} --json`),
    )
  }

  async function call(name: string, url: string): Promise<Observations> {
    const headers = { 'content-type': 'application/json' }
    const response = await fetch(url, { method: 'POST', headers, body: setup })
    const body = await response.text()
    if (response.ok) return JSON.parse(body)
    throw new Error(`${name}: ${body}\n${await run(`logs samples/${name}`)}`)
  }

  async function onNode(sample: string): Promise<Observations> {
    const node = $`node support/print.js ${sample} ${setup}`.cwd(project).env(bareEnv({}))
    return JSON.parse((await node.text()).split('\n').at(-1) ?? '')
  }

  async function asFunction(sample: string, runtime: 'embedded' | 'node'): Promise<Observations> {
    const name = `${sample}-${runtime}`
    await deploy(`${sample}.js`, name, `--runtime ${runtime} --idle-timeout 1`)
    return call(name, `${server.url}/t/samples/${name}`)
  }

  let service: Promise<unknown> | undefined
  async function inService(sample: string): Promise<Observations> {
    await Bun.write(join(project, 'Procfile'), 'web: node support/service.js')
    service ??= deploy('.', 'web', '--runtime embedded')
    await service
    return call('web', `${server.url}/t/samples/web/${sample}`)
  }

  return { onNode, asFunction, inService }
}
