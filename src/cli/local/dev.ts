/** `fnd dev`: `fnd deploy --watch` to a private node, with Redis, secrets and merged logs. */

import { existsSync, statSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { countOf } from '../../base/format.ts'
import type { SecretsInput } from '../../wire/secrets.ts'
import { changeAndFollow } from '../changes.ts'
import { composeFilesAmong } from '../compose/find.ts'
import { checkWithoutCompose } from '../compose/options.ts'
import { deployComposeOnce, prepareDeploy } from '../deploy/commands/deploy.ts'
import { namesOf } from '../deploy/flags/names.ts'
import type { DeployOptions } from '../deploy/types.ts'
import { deployOnChange, type Sources } from '../deploy/watch.ts'
import { type EnvFiles, envFile } from '../env-file.ts'
import { findApp, listSecrets } from '../objects.ts'
import { loadProject } from '../project/load.ts'
import { Session } from '../session.ts'
import { DevApps } from './dev-apps.ts'
import { printMergedLogs } from './merged-logs.ts'
import { type PrivateNode, withPrivateNode } from './private-node.ts'

export interface DevOptions extends Omit<DeployOptions, 'trigger' | 'check'> {
  readonly port?: number
  readonly data?: string
}

const portDefault = 8700
const drainMs = 2000

export async function dev(
  session: Session,
  path: string,
  more: readonly string[],
  { port: givenPort, ...options }: DevOptions,
): Promise<void> {
  if (!existsSync(path)) throw new CliError('usage', `there is no file or directory ${path}`)
  const files = composeFilesAmong(path, more)
  if (files === undefined) await checkWithoutCompose(session, 'dev', path, options)
  const port = givenPort ?? (isFree(portDefault) ? portDefault : 0)
  const settings = { port, data: options.data, isAnnounced: true, drainMs }
  const since = new Date()
  await withPrivateNode(session, settings, async node => {
    await announce(node)
    const stopped = new AbortController()
    const closed = node.closed.finally(() => stopped.abort())
    const run = new DevRun(node, path, options)
    using cleanup = new DisposableStack()
    cleanup.defer(() => stopped.abort())
    void printMergedLogs(node.session, {
      since,
      onlyApp: () => run.onlyApp,
      signal: stopped.signal,
    })
    const deploy = (onBuild: () => void) => (files ? run.deployCompose(files) : run.deploy(onBuild))
    await Promise.race([closed, deployOnChange(node.session, deploy, path, stopped.signal)])
    await closed
  })
}

function isFree(port: number): boolean {
  try {
    Bun.listen({ hostname: '127.0.0.1', port, socket: { data: () => undefined } }).stop(true)
    return true
  } catch {
    return false
  }
}

async function announce({ session, dataDir }: PrivateNode): Promise<void> {
  const { url } = session.client
  if (session.isJson) return session.terminal.line(JSON.stringify({ server: url, data: dataDir }))
  const inTheWay = ['FND_TOKEN', 'FN_TOKEN', 'FND_CONTEXT']
    .flatMap(name => [name, `${name}_FILE`])
    .filter(name => session.host.env[name])
  const unset = inTheWay.length === 0 ? '' : `unset ${inTheWay.join(' ')}; `
  await session.terminal.line(
    `fnd dev listens on ${url}; to use it from another terminal:\n` +
      `  ${unset}export FND_URL=${url} FND_DATA=${Bun.$.escape(dataDir)}\n` +
      `to open its console:\n  ${unset}fnd console --url ${url}`,
  )
}

/** Variables that would point the code at another server, or move it off its port. */
const notForCode = /^(?:FN_|FND_(?:URL|TOKEN|CONTEXT)$|PORT$)/

class DevRun {
  readonly #session: Session
  readonly #path: string
  readonly #options: DevOptions
  readonly #envPaths: readonly string[]
  /** The secrets that each app got from the env files, by its id. */
  readonly #secrets = new Map<string, Readonly<Record<string, string>>>()
  readonly #apps: DevApps
  #isFirst = true

  constructor({ session, dataDir }: PrivateNode, path: string, options: DevOptions) {
    const dir = statSync(path).isDirectory() ? path : dirname(path)
    this.#session = session
    this.#apps = new DevApps(dataDir)
    this.#path = path
    this.#options = options
    this.#envPaths = options.envFile?.paths ?? ['.env', '.env.local'].map(name => join(dir, name))
  }

  get onlyApp(): string | undefined {
    const { names } = this.#apps
    return names.length === 1 ? names[0] : undefined
  }

  async deploy(onBuild: () => void): Promise<Sources> {
    const { host, flags } = this.#session
    const env = this.#readEnv()
    // For `${NAME}` in project files. The client's own settings must not come from there.
    const variables = Object.entries(env.values).filter(([name]) => !/^FND?_/.test(name))
    const hostEnv = { ...Object.fromEntries(variables), ...host.env }
    const session = new Session({ ...host, env: hostEnv }, { ...flags, watch: true, isDev: true })
    const options = { ...this.#options, envFile: { ...env, values: {} } }
    const prepared = await prepareDeploy(session, this.#path, {
      ...options,
      // A build changes the watched files, so it runs only once.
      ...(options.build && { build: this.#isFirst }),
      trigger: true,
      check: true,
      watch: true,
    })
    const apps =
      prepared.dirs.length === 0
        ? [{ name: namesOf(this.#path, {}).app, fields: { redis: true } }]
        : prepared.dirs.map(dir => loadProject(dir, options, () => undefined))
    for (const name of this.#apps.names) {
      if (!apps.some(app => app.name === name)) await this.#removeApp(name)
    }
    for (const { name, fields } of apps) await this.#prepareApp(name, fields.redis !== false, env)
    const sources = await prepared.deploy(onBuild, { prune: true, force: true })
    this.#isFirst = false
    const envNames = this.#envPaths.map(path => basename(path))
    return {
      ...sources,
      inputs: [...sources.inputs, ...this.#envPaths.map(path => resolve(path))],
      omitted: (sources.omitted ?? []).filter(path => !envNames.includes(basename(path))),
    }
  }

  /** The files give each service its variables, and run their own Redis. */
  async deployCompose(files: readonly string[]): Promise<Sources> {
    const { host, flags } = this.#session
    const session = new Session(host, { ...flags, watch: true, isDev: true })
    const { stackOf } = await import('../compose/read.ts')
    const { name, services, reading } = stackOf(session, files, this.#options)
    // A file that is only half saved does not rename the app.
    if (services.size > 0 && reading.refusals.size === 0) {
      for (const other of this.#apps.names) if (other !== name) await this.#removeApp(other)
      this.#apps.set(name, this.#apps.secretsOf(name))
    }
    const always = { trigger: true, check: true, watch: true, prune: true, force: true }
    return deployComposeOnce(session, files, { ...this.#options, ...always })
  }

  #readEnv(): EnvFiles {
    const isFile = (path: string) => statSync(path, { throwIfNoEntry: false })?.isFile() === true
    const given = this.#options.envFile
    // A pipe can be read only once.
    if (given !== undefined && !given.paths.every(isFile)) return given
    const none: EnvFiles = { paths: [], values: {}, warnings: [] }
    return this.#envPaths.filter(isFile).reduce((before, path) => envFile(path, before), none)
  }

  /** Comes before the deploy, because a renamed app may need the host names of the old one. */
  async #removeApp(name: string): Promise<void> {
    const { client, terminal } = this.#session
    const app = await findApp(client, name)
    if (app !== undefined) {
      await client.request('DELETE /v2/apps/:app_id', { app_id: app.id })
      terminal.note(`removed the app ${name}, which is no longer in the project`)
    }
    this.#apps.delete(name)
  }

  /** Comes before the deploy, because code may need its secrets and Redis to start. */
  async #prepareApp(name: string, hasRedis: boolean, env: EnvFiles): Promise<void> {
    const { client, terminal } = this.#session
    const { id } =
      (await findApp(client, name)) ?? (await client.request('POST /v2/apps', { body: { name } }))
    const before = this.#apps.secretsOf(name)
    this.#apps.set(name, before)
    if (hasRedis)
      await changeAndFollow(this.#session, 'PUT /fnd/v1/apps/:app_id/redis', { app_id: id })
    const isUnchanged = Bun.deepEquals(this.#secrets.get(id) ?? {}, env.values)
    const skipped = Object.keys(env.values).filter(one => notForCode.test(one))
    const set = Object.entries(env.values).filter(([one]) => !skipped.includes(one))
    const update = (body: SecretsInput) =>
      changeAndFollow(this.#session, 'PUT /fnd/v1/apps/:app_id/secrets', { app_id: id, body })
    const items = await listSecrets(client, { app_id: id })
    const unset = items
      .map(one => one.name)
      .filter(one => before.includes(one) && !Object.hasOwn(env.values, one))
    if (isUnchanged && unset.length === 0) return
    if (unset.length > 0) await update({ unset })
    const names = set.map(([one]) => one)
    this.#apps.set(name, names)
    if (set.length > 0) await update({ set: Object.fromEntries(set) })
    this.#secrets.set(id, env.values)
    const from = env.paths.join(' and ') || 'env files'
    const notes = [
      ...(this.#options.envFile === undefined ? env.warnings : []),
      `${name}: ${countOf(set.length, 'secret')} from ${from}`,
      ...(skipped.length === 0 ? [] : [`${name}: left out: ${skipped.join(', ')}`]),
      ...('REDIS_URL' in env.values ? [`${name}: that REDIS_URL replaces the local Redis`] : []),
    ]
    for (const note of notes) terminal.note(note)
  }
}
