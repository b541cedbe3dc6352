import { statSync } from 'node:fs'
import { basename, dirname, extname, resolve } from 'node:path'
import { type Command, Option } from 'commander'
import { checkPathFlag } from './address-check.ts'
import type { BundleContent } from './bundle.ts'
import { contentOf } from './content.ts'
import { deployImage } from './deploy-image.ts'
import { CliError } from './failure.ts'
import { addFnOptions, collected, examples, type FnOptions } from './options.ts'
import { type Deployed, release } from './release.ts'
import { sourceOf } from './release-place.ts'
import { type Host, runs, type Session } from './session.ts'
import { percentage } from './versions.ts'

export interface DeployOptions extends FnOptions {
  readonly app?: string
  readonly name?: string
  readonly path?: string
  readonly host?: string
  readonly trigger: boolean
  readonly exec?: boolean
  readonly entry?: string
  readonly watch?: boolean
  readonly image?: string
  readonly include?: readonly string[]
  readonly check: boolean
  readonly traffic?: number | false
  readonly stage?: string
  readonly prune?: boolean
  readonly registry?: string
  readonly push?: boolean
}

export function addDeploy(program: Command, host: Host): void {
  const command = program
    .command('deploy')
    .description('upload code as a function and give it an address, or deploy a project')
    .argument('[file-or-dir]', 'TypeScript, JavaScript, with --exec an executable, or a project')
    .option('--image <reference>', 'a Docker image instead, pinned to what it is now')
    .option('--app <app>', 'the app; default: the name of the directory given, else "default"')
    .option('--name <name>', 'the function; default: the name of the file, directory or image')
    .option('--path <source>', 'where it answers below /t/<app>; default /<name>')
    .option('--host <name>', 'a host name at which it answers besides, from / on')
    .option('--no-trigger', 'no address of its own; it is called by id')
    .option('--exec', 'the file, or a file in the directory, is a program to run')
    .addOption(new Option('--entry <name>', 'which file of the directory to run; with --exec'))
    .option('--include <path>', 'a file or directory that the code needs besides', collected)
    .option('--no-check', 'do not start it once before the function is changed')
    .option('--watch', 'deploy again whenever a source changes')
    .option('--traffic <percent>', 'the share of calls that the new version gets', percentage)
    .option('--no-traffic', 'the new version answers only at its own address')
    .option('--push', 'push the images that a project builds')
  addFnOptions(addProjectOptions(command)).action(runs(host, deployAny))
  examples(command, [
    ['fnd deploy hello.ts', 'function default/hello at /t/default/hello'],
    ['fnd deploy ./shop --memory 256', 'a directory, npm dependencies bundled'],
    ['fnd deploy hello.ts --app shop --path /greet', 'in app shop at /t/shop/greet'],
    ['fnd deploy ./shop --host shop.example', 'at http://shop.example/ too'],
    ['fnd deploy --exec ./program --concurrency 4', 'any executable that speaks http-stream'],
    ['fnd deploy --watch hello.ts', 'again on every save'],
    ['fnd deploy --image registry.example/pay:3 --app shop', 'a container, as shop/pay'],
    ['fnd deploy --stage production --prune', 'the project of app.yaml in this directory'],
  ])
  addDiff(program, host)
}

function addDiff(program: Command, host: Host): void {
  const command = program
    .command('diff')
    .description('show what fnd deploy of a project would change')
    .argument('[dir]', 'a directory with app.yaml or func.yaml; default: this one')
    .option('--app <app>', 'the app; default: as app.yaml says')
    .option('--exit-code', 'end with 1 if there are changes')
  addFnOptions(addProjectOptions(command)).action(
    runs(
      host,
      async (
        session,
        path: string | undefined,
        options: DeployOptions & { exitCode?: boolean },
      ) => {
        const dirs = await projectsAt(path)
        if (dirs.length === 0)
          throw new CliError('usage', `${path ?? 'this directory'} has no app.yaml or func.yaml`)
        const { deployProjects } = await import('./project/deploy.ts')
        const { hasChanges } = await deployProjects(session, dirs, { ...options, isDry: true })
        if (hasChanges && options.exitCode)
          throw new CliError('failed', 'the server differs from the files')
      },
    ),
  )
  examples(command, [['fnd diff --stage production --prune', 'with what would be removed']])
}

function addProjectOptions(command: Command): Command {
  return command
    .option('--stage <name>', 'a stage of the project')
    .option('--prune', 'remove what the files of the project do not name')
    .option('--registry <prefix>', 'in front of the names of built images (FN_REGISTRY)')
}

async function projectsAt(path: string | undefined): Promise<readonly string[]> {
  const { appFileIn, funcFileIn, projectDirs } = await import('./project/find.ts')
  if (path !== undefined) return projectDirs(path)
  return (appFileIn('.') ?? funcFileIn('.')) === undefined ? [] : ['.']
}

async function deployAny(
  session: Session,
  path: string | undefined,
  options: DeployOptions,
): Promise<void> {
  checkPathFlag(session, options.path)
  const dirs =
    (options.image ?? options.exec ?? options.entry) === undefined ? await projectsAt(path) : []
  if (dirs.length === 0) checkSingleUse(path, options)
  if (options.image !== undefined) return deployOfImage(session, options.image, options)
  const once = async () => {
    if (dirs.length === 0) return deploy(session, path ?? '.', options)
    const { deployProjects } = await import('./project/deploy.ts')
    return { ...(await deployProjects(session, dirs, options)), files: [] }
  }
  if (options.watch !== true) return void (await once())
  const { deployOnChange } = await import('./watch.ts')
  await deployOnChange(session, once, path ?? '.')
}

function checkSingleUse(path: string | undefined, options: DeployOptions): void {
  const flag = (['stage', 'prune', 'registry', 'push'] as const).find(one => one in options)
  if (flag !== undefined) {
    throw new CliError('usage', `--${flag} is for a project`, {
      hint: 'name a directory with app.yaml or func.yaml',
    })
  }
  if (options.image !== undefined) checkImageUse(path, options)
  else if (path === undefined) {
    throw new CliError('usage', 'name a file or directory, or give --image', {
      hint: 'see: fnd deploy --help',
    })
  }
}

function checkImageUse(path: string | undefined, options: DeployOptions): void {
  const { exec, entry, watch } = options
  const other = path ?? (exec && '--exec') ?? (entry && '--entry') ?? (watch && '--watch')
  if (other === undefined) return
  throw new CliError('usage', `--image and ${other} exclude each other`, {
    hint: 'an image brings its own code',
  })
}

async function deployOfImage(
  session: Session,
  image: string,
  options: DeployOptions,
): Promise<void> {
  const startedMs = performance.now()
  const path = image.replace(/@.*$/, '').replace(/:[^:/]*$/, '')
  const name = options.name ?? nameFrom(basename(path))
  const names = { app: options.app ?? 'default', name }
  const deployed = await deployImage(session, image, { ...options, ...names })
  const tookS = ((performance.now() - startedMs) / 1000).toFixed(2)
  await session.print(deployed, () => {
    const pin = deployed.digest === null ? [] : [`  pinned to ${deployed.digest}`]
    return [describe(deployed, tookS), ...pin].join('\n')
  })
}

/** Resolves with what was read, so that a watcher knows what to look at. */
async function deploy(
  session: Session,
  path: string,
  options: DeployOptions,
): Promise<BundleContent> {
  const startedMs = performance.now()
  const names = namesOf(path, options)
  const content = await contentOf(path, options)
  for (const note of content.notes ?? []) session.terminal.note(note)
  const origin = { source: sourceOf(path), isNamed: options.name !== undefined }
  const deployed = await release(session, content, { ...options, ...names, ...origin })
  const tookS = ((performance.now() - startedMs) / 1000).toFixed(2)
  if (session.isJson) {
    // One document; while watching, one a line.
    const text = JSON.stringify(deployed, null, options.watch === true ? 0 : 2)
    await session.terminal.line(text)
  } else {
    await session.terminal.line(describe(deployed, tookS))
  }
  return content
}

/** App and function: as given, else after the file or directory. */
export function namesOf(
  path: string,
  options: { readonly app?: string; readonly name?: string },
): { app: string; name: string } {
  const isDir = statSync(path, { throwIfNoEntry: false })?.isDirectory() === true
  const full = resolve(path)
  const dirName = nameFrom(basename(full))
  const stem = nameFrom(basename(full, isDir ? '' : extname(full)))
  // `shop/index.ts` says as little about itself as `shop` says much.
  const fileName = /^(index|main|func|mod)$/.test(stem) ? nameFrom(basename(dirname(full))) : stem
  return {
    app: options.app ?? (isDir ? dirName : 'default'),
    name: options.name ?? (isDir ? dirName : fileName),
  }
}

/** Names take letters, digits, `_` and `-`; the rest turns into `-`. */
function nameFrom(text: string): string {
  const name = text.replace(/[^A-Za-z0-9_-]+/g, '-').replace(/^-+|-+$/g, '')
  return name === '' ? 'default' : name
}

function describe(deployed: Deployed, tookS: string): string {
  const text = describeAddresses(deployed, tookS)
  return deployed.note === undefined ? text : `${text}\n${deployed.note}`
}

function describeAddresses(deployed: Deployed, tookS: string): string {
  const lines = [`deployed ${deployed.app}/${deployed.fn} in ${tookS} s`]
  const { app, fn, version, staged } = deployed
  if (staged !== undefined) {
    lines.push(`v${version} gets ${staged.percent}% of the calls; try it at:`, `  ${staged.url}`)
    return [...lines, 'give it all with:', `  fnd traffic ${app}/${fn} v${version}=100%`].join('\n')
  }
  if (deployed.url !== null)
    lines.push(`  ${deployed.url}`, 'call it with:', `  curl ${deployed.url}`)
  else lines.push('call it with:', `  curl -X POST ${deployed.invoke_url}`)
  if (deployed.host_url !== undefined) lines.splice(1, 0, `  ${deployed.host_url}`)
  return lines.join('\n')
}
