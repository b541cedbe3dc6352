/** `fnd run` deploys one function to a private node, and calls or serves it. */

import { existsSync } from 'node:fs'
import { CliError } from '../../base/cli-error.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { BundleContent } from '../../bundler/bundle.ts'
import { buildBundleContent, type CodeOptions, configOf } from '../../bundler/content.ts'
import { isWholeApp } from '../../model/manifests/manifest.ts'
import { isSetToNode } from '../../model/services/runtime.ts'
import type { QueryOf } from '../../wire/client.ts'
import { bodyFrom } from '../body.ts'
import { type CallOptions, headerLine, invoke } from '../calls/call.ts'
import { addCodeOptions } from '../deploy/flags/code-options.ts'
import { namesOf } from '../deploy/flags/names.ts'
import type { Deployed } from '../deploy/types.ts'
import { addFnOptions, fnFieldsFrom } from '../flags/function-options.ts'
import type { FnOptions } from '../flags/options.ts'
import { runPointer } from '../help/foreign-commands.ts'
import { withCallToken } from '../limits/callee.ts'
import { outputOf, portNumber, withPrivateNode } from '../local/private-node.ts'
import type { CliCommand, Session } from '../session.ts'

interface RunOptions extends CallOptions, FnOptions, Omit<CodeOptions, keyof FnOptions> {
  readonly port: number
  readonly build?: boolean
  readonly watch?: boolean
}

export function addRun(program: CliCommand): void {
  const command = program
    .command('run')
    .commonOptions('--data', '--header', '--port', '--watch', '--env-file')
    .description('run one function or web service locally, without setting up a server')
    .argument(
      '<file-or-dir>',
      'TypeScript or JavaScript code, a directory with a start command, or with --exec an executable',
    )
    .option(
      '-d, --data <text>',
      'call it once with this body: text, @file, or - for standard input',
    )
    .option('-H, --header <header>', 'request header, as "Name: value"; repeatable', headerLine)
    .option('--content-type <type>', 'content type of the body (default: detected)')
    .option('--port <port>', 'port to listen on; 0 picks a free one', portNumber, 0)
    .option('--watch', 'reload whenever a source file changes')
  addFnOptions(addCodeOptions(command))
    .example('fnd run hello.ts', 'serve it and show its output')
    .example('echo \'{"name":"Ada"}\' | fnd run hello.ts', 'call it once')
    .example('fnd run hello.ts -d @big.csv > out.json', 'call it once with a file')
    .example('fnd run --watch ./shop', 'reload on every save')
    .run(run)
}

async function run(session: Session, path: string, options: RunOptions): Promise<void> {
  const body = bodyFrom(session, options.data)
  await checkNoProject(session, path, options)
  if (options.build)
    await (await import('../deploy/build/scripts.ts')).buildProject(session, path, {
      config: configOf(options),
      start: options.start,
    })
  // Bundle before starting the node, because most errors are in the source.
  const content = await bundle(path, options).catch(error => {
    // On Heroku, this is `run bash`.
    const isProgram = error instanceof CliError && /^[\w-]+$/.test(path) && !existsSync(path)
    throw isProgram ? error.with({ hint: runPointer }) : error
  })
  const isApp = isWholeApp(content.manifest)
  if (isApp) for (const note of content.notes ?? []) session.terminal.note(note)
  const { port, ...settings } = options
  await withPrivateNode(session, { port }, async ({ session: own, closed }) => {
    const { deployBundle } = await import('../deploy/single.ts')
    const { name } = namesOf(path, {})
    // Only a trial start shows whether the code has its own routes. A single call uses the id.
    const check = body === undefined || isApp
    const named = { ...settings, app: 'run', name, trigger: true, check }
    const deploy = (code: BundleContent) => deployBundle(own, code, named)
    const deployed = await deploy(content)
    if (body !== undefined) await callOnce(own, deployed, body, options)
    else await serve(own, { path, content, deployed, deploy, closed }, options)
  })
}

async function bundle(path: string, options: RunOptions): Promise<BundleContent> {
  const { appDirAbove } = await import('../project/find.ts')
  const isForNode = isSetToNode(fnFieldsFrom(options).annotations, undefined)
  const projectDir = appDirAbove(path)
  const content = await buildBundleContent(path, { ...options, isForNode, projectDir })
  // A local run publishes nothing, so another platform's access rule is no obstacle.
  const { droppedRule: _, ...manifest } = content.manifest
  return { ...content, manifest }
}

/** Code beside a project file still runs, but without the file's settings. */
async function checkNoProject(session: Session, path: string, options: RunOptions): Promise<void> {
  const { hasEntry, isProjectFile, projectDirs } = await import('../project/find.ts')
  const isChosen = (options.exec ?? options.entry ?? options.start ?? options.mode) !== undefined
  if (isChosen || projectDirs(path).length === 0) return
  const fix = `run: fnd dev ${shellWord(path)}`
  if (isProjectFile(path) || !hasEntry(path)) {
    throw new CliError('usage', `${path} is a project, and fnd run takes one function's code`, {
      hint: `name the source file of a function, or ${fix}`,
    })
  }
  session.terminal.note(`warning: fnd run ignores func.yaml and app.yaml; to apply them, ${fix}`)
}

async function callOnce(
  own: Session,
  deployed: Deployed,
  body: Bun.BodyInit,
  options: RunOptions,
): Promise<void> {
  try {
    const header = withCallToken(options.header, deployed.private && own.client.token)
    await invoke(own, deployed.invoke_url, body, { ...options, header })
  } catch (error) {
    // Drop the hint to run `fnd logs`: the output is printed below, and the server then exits.
    throw error instanceof CliError ? new CliError(error.reason, error.message) : error
  } finally {
    await showOutput(own, deployed.fn_id, { lines: 10_000 })
  }
}

interface ServedFunction {
  readonly path: string
  readonly content: BundleContent
  readonly deployed: Deployed
  readonly deploy: (content: BundleContent) => Promise<Deployed>
  readonly closed: Promise<void>
}

async function serve(own: Session, served: ServedFunction, options: RunOptions): Promise<void> {
  const { fn_id } = served.deployed
  const url = served.deployed.host_url ?? served.deployed.url
  // The token is that of this run's own node, and ends with it.
  const header = served.deployed.private ? ` -H "Authorization: Bearer ${own.client.token}"` : ''
  await own.print(served.deployed, () => `${url}\ncall it with:\n  curl${header} ${url}`)
  // The stream closes when the server stops, which the caller awaits.
  const output = showOutput(own, fn_id, { lines: 1000, follow: 1 })
  const closed = Promise.all([served.closed, output.catch(() => undefined)])
  if (options.watch !== true) {
    await closed
    return
  }
  const { deployOnChange } = await import('../deploy/watch.ts')
  let isFirst = true
  const reload = async (): Promise<BundleContent> => {
    if (isFirst) {
      isFirst = false
      return served.content
    }
    const content = await bundle(served.path, options)
    await served.deploy(content)
    own.terminal.note('loaded')
    return content
  }
  await Promise.race([closed, deployOnChange(own, reload, served.path)])
}

/** Copies the function's output to standard error. */
async function showOutput(
  own: Session,
  fnId: string,
  query: QueryOf<'GET /fnd/v1/fns/:fn_id/logs'>,
): Promise<void> {
  for await (const { text } of outputOf(own, fnId, query)) {
    own.terminal.note(text.replace(/\n$/, ''), { keepsColours: !own.host.env.NO_COLOR })
  }
}
