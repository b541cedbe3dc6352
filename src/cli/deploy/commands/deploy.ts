import { statSync } from 'node:fs'
import { basename, dirname, extname, resolve } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import type { BundleContent } from '../../../bundler/bundle.ts'
import { buildBundleContent, configOf } from '../../../bundler/content.ts'
import { commandsSetting } from '../../../model/image-service.ts'
import { storedImages } from '../../../store/bundles/features.ts'
import { gitCommitOf } from '../../access/git-commit.ts'
import { processNotes } from '../../apps/processes.ts'
import { yesOption } from '../../confirm.ts'
import { addFnOptions, fnFieldsFrom } from '../../function-options.ts'
import { lostLetterWarnings } from '../../input-warnings.ts'
import { curlOf, privateNotes } from '../../limits/text.ts'
import { storedAnnotations } from '../../objects.ts'
import { noWaitOption } from '../../options.ts'
import { tooOldError } from '../../provenance.ts'
import { describeScheduleWrite } from '../../schedule-text.ts'
import type { CliCommand, Session } from '../../session.ts'
import { warnOfSettings } from '../../setting-warnings.ts'
import type { ImageChoices } from '../build/image-mode.ts'
import { checkPathFlag } from '../flags/address-check.ts'
import { addBuildOptions, addCodeOptions, refuseBuildFlags } from '../flags/code-options.ts'
import { addHostOptions, hostNotes } from '../flags/hosts.ts'
import { deployBundle } from '../function.ts'
import { deployImage } from '../image.ts'
import {
  closesSitePaths,
  hasCommandVersion,
  hasServices,
  hasSiteRules,
  hasSites,
  platformsOf,
} from '../old-servers/features.ts'
import { annotationsOf, sourceOf } from '../plan/conflicts.ts'
import { hintAtRedis } from '../plan/redis-hint.ts'
import { adoptSchedules } from '../plan/schedules.ts'
import { warnOfCertificates } from '../report/certificates.ts'
import { prefixNotes } from '../report/prefixes.ts'
import { tcpNotes } from '../report/tcp-notes.ts'
import type { Deployed, DeployOptions } from '../types.ts'
import type { Sources } from '../watch.ts'
import { percentage } from './versions.ts'

export function addDeploy(program: CliCommand): void {
  const command = program
    .command('deploy')
    .expects('running')
    .summary('deploy a project, web service, static site, function or image')
    .commonOptions(
      '--app',
      '--name',
      '--host',
      '--build',
      '--start',
      '--env-file',
      '--memory',
      '--volume',
      '--stage',
      '--watch',
    )
    .description('deploy a function, a web service, a static site, an image or a project')
    .argument(
      '[file-or-dir]',
      'TypeScript or JavaScript code, a directory with a start command, a Dockerfile or an index.html, a project, or with --exec an executable (default: the project in this directory)',
    )
    .option('--image <reference>', 'deploy this Docker image, pinned to its current digest')
    .option('--dockerfile [file]', "build the directory's Dockerfile, and deploy the image")
    .option('--app <app>', 'app name (default: the directory name, or "default" for a file)')
    .option('--name <name>', 'function name (default: that of the file, directory or image)')
    .option('--path <source>', 'URL path under /t/<app> (default: /<name>)')
  addHostOptions(command)
    .option('--no-host', 'remove the host names of earlier deploys')
    .option('--no-redirect-www', 'turn --redirect-www off')
    .option('--no-trigger', 'create no trigger; the function is called by its id')
  addCodeOptions(command)
    .option('--no-check', 'skip the trial start that precedes the deploy')
    .option('--watch', 'redeploy whenever a source file changes')
    .option('--traffic <percent>', 'share of calls for the new version (default: 100%)', percentage)
    .option('--no-traffic', 'serve the new version only at its own URL')
    .option('--push', 'push the images that a project builds')
    .addOption(noWaitOption())
    .option(...yesOption)
  addFnOptions(addProjectOptions(command))
    .example('fnd deploy hello.ts', 'function default/hello at /t/default/hello')
    .example('fnd deploy ./shop --memory 256MiB', 'a directory with its npm dependencies')
    .example('fnd deploy ./site --build', 'install, build, and run its start script')
    .example("fnd deploy . --start 'gunicorn app:app'", 'a web service in any language')
    .example('fnd deploy ./dist --app shop --spa', 'the built files of a single-page app')
    .example('fnd deploy hello.ts --app shop --path /greet', 'in app shop at /t/shop/greet')
    .example('fnd deploy ./shop --host shop.example', 'at http://shop.example/ too')
    .example('fnd deploy --exec ./program --concurrency 4', 'an executable that uses http-stream')
    .example('fnd deploy --watch hello.ts', 'redeploy on every save')
    .example('fnd deploy --image registry.example/pay:3 --app shop', 'a container, as shop/pay')
    .example('fnd deploy --stage production --prune', 'the project in this directory')
    .run(deployAny)
}

export function addDiff(program: CliCommand): void {
  const command = program
    .command('diff')
    .commonOptions('--app', '--stage', '--prune', '--exit-code')
    .description('show what deploying a project would change')
    .argument('[dir]', 'directory with app.yaml or func.yaml (default: this directory)')
    .option('--app <app>', 'app name (default: from app.yaml)')
    .option('--exit-code', 'exit with 1 if there are changes')
  addFnOptions(addProjectOptions(command))
    .example('fnd diff --stage production --prune', 'include what would be removed')
    .run(
      async (
        session,
        path: string | undefined,
        options: DeployOptions & { exitCode?: boolean },
      ) => {
        const dirs = await projectsAt(path)
        if (dirs.length === 0)
          throw new CliError('usage', `${path ?? 'this directory'} has no app.yaml or func.yaml`)
        const { deployProjects } = await import('../../project/deploy.ts')
        const { hasChanges } = await deployProjects(session, dirs, {
          ...withServerCheck(session, options),
          isDry: true,
        })
        if (hasChanges && options.exitCode)
          throw new CliError('failed', 'the server differs from the files')
      },
    )
}

function addProjectOptions(command: CliCommand): CliCommand {
  return addBuildOptions(command)
    .option('--stage <name>', 'use this stage of the project')
    .option('--prune', 'remove everything that the project does not mention')
    .option('--registry <prefix>', 'prefix for the names of built images (env: FN_REGISTRY)')
}

async function projectsAt(path: string | undefined): Promise<readonly string[]> {
  const { appFileIn, funcFileIn, projectDirs } = await import('../../project/find.ts')
  if (path !== undefined) return projectDirs(path)
  return (appFileIn('.') ?? funcFileIn('.')) === undefined ? [] : ['.']
}

async function deployAny(
  session: Session,
  path: string | undefined,
  options: DeployOptions,
): Promise<void> {
  const plan = await planDeploy(session, path, options)
  if (options.watch !== true) {
    await plan.deploy()
    return
  }
  const { deployOnChange } = await import('../watch.ts')
  await deployOnChange(session, plan.deploy, path ?? '.')
}

export interface DeployPlan {
  /** The directories of the projects; none for plain code or an image. */
  readonly dirs: readonly string[]
  /** May be called repeatedly. `ofProjects` holds options that apply only to projects. */
  readonly deploy: (onBuild?: () => void, ofProjects?: Partial<DeployOptions>) => Promise<Sources>
}

/** Checks the flags, and finds out what the path is. */
export async function planDeploy(
  session: Session,
  path: string | undefined,
  flags: DeployOptions,
): Promise<DeployPlan> {
  // The first deploy begins here, before its build.
  const startsMs = [performance.now()]
  const options = withServerCheck(session, flags)
  checkPathFlag(session, options.path)
  if (!options.trigger && (options.host || options.redirectWww)) {
    throw new CliError('usage', 'a host name needs a trigger', { hint: 'leave out --no-trigger' })
  }
  const dirs = await projectsToDeploy(path, options)
  if (dirs.length === 0) checkSingleUse(path, options)
  const source = options.image === undefined ? (path ?? '.') : undefined
  if (source !== undefined && dirs.length === 0) {
    const { unreadProtectionWarnings } = await import('../../project/unread.ts')
    for (const text of unreadProtectionWarnings(source)) session.terminal.note(text)
  }
  const dockerfile = dirs.length === 0 ? await dockerfileOf(session, source, options) : undefined
  if (dirs.length === 0 && dockerfile === undefined) refuseBuildFlags(options)
  // The output of a build would make the directory dirty, so the first deploy looks before it.
  const commits = [await gitCommitOf(source, session.host.env)]
  if (options.build && dirs.length === 0) {
    await (await import('../build/scripts.ts')).buildProject(
      session,
      path ?? '.',
      configOf(options),
    )
  }
  // A build changes the watched files, so it runs only once.
  let build = options.build === true
  const once: DeployPlan['deploy'] = async (onBuild, ofProjects) => {
    session.client.deploy = { startedMs: startsMs.pop() ?? performance.now() }
    session.client.commit = commits.pop() ?? (await gitCommitOf(source, session.host.env))
    if (options.image !== undefined) {
      await deployOfImage(session, options.image, options)
      return { inputs: [], files: [] }
    }
    if (dockerfile !== undefined) return deployDockerfile(session, path ?? '.', dockerfile, options)
    if (dirs.length === 0) return deploy(session, path ?? '.', options)
    const { deployProjects } = await import('../../project/deploy.ts')
    const current = { ...options, ...ofProjects, build, onBuild }
    build = false
    const { sources } = await deployProjects(session, dirs, current)
    return (await import('../watch.ts')).mergeSources(path ?? '.', sources)
  }
  return { dirs, deploy: once }
}

function withServerCheck({ client }: Session, options: DeployOptions): DeployOptions {
  return {
    ...options,
    hasServices: () => hasServices(client),
    hasSites: () => hasSites(client),
    hasSiteRules: () => hasSiteRules(client),
    closesSitePaths: () => closesSitePaths(client),
    platforms: () => platformsOf(client),
  }
}

async function projectsToDeploy(
  path: string | undefined,
  { image, exec, entry, start, mode }: DeployOptions,
): Promise<readonly string[]> {
  if ((image ?? exec ?? entry) !== undefined) return []
  const dirs = await projectsAt(path)
  // With a start command, a file such as config/app.yaml is data of the service.
  const isWhole = start !== undefined || mode === 'service' || mode === 'static'
  return isWhole && !dirs.includes(path ?? '.') && !/\.(?:ya?ml|json)$/.test(path ?? '') ? [] : dirs
}

function checkSingleUse(path: string | undefined, options: DeployOptions): void {
  const flag = (['stage', 'prune', 'registry', 'push'] as const).find(one => one in options)
  if (flag !== undefined) {
    throw new CliError('usage', `--${flag} only applies to a project`, {
      hint: 'name a directory with app.yaml or func.yaml',
    })
  }
  if (options.image !== undefined) checkImageUse(path, options)
  else if (
    (path ?? options.start ?? options.mode ?? options.build ?? options.dockerfile) === undefined
  ) {
    throw new CliError('usage', 'name a file or directory, or pass --image', {
      hint: 'see: fnd deploy --help',
    })
  }
}

function checkImageUse(path: string | undefined, options: DeployOptions): void {
  const flags = ['exec', 'entry', 'dockerfile', 'watch', 'build', 'exclude', 'override'] as const
  const flag = flags.find(one => options[one] !== undefined)
  const other = path ?? (flag && `--${flag}`)
  if (other === undefined) return
  throw new CliError('usage', `--image cannot be combined with ${other}`, {
    hint: 'an image already contains its code',
  })
}

async function dockerfileOf(
  { client, terminal }: Session,
  path: string | undefined,
  options: DeployOptions,
): Promise<string | undefined> {
  if (path === undefined) return undefined
  const { chooseDockerfile, findStoredBuild } = await import('../build/dockerfile.ts')
  const file = await chooseDockerfile(path, options, {
    findLast: async () => (await findStoredBuild(client, namesOf(path, options))).last,
    onUnused: () =>
      terminal.note('the Dockerfile is not used; to build and deploy it, pass --dockerfile'),
  })
  const flags = ['exec', 'entry', 'include', 'exclude', 'override', 'pull'] as const
  const flag =
    options.mode === 'static' ? 'mode static' : flags.find(one => options[one] !== undefined)
  if (file === undefined || flag === undefined) return file
  throw new CliError('usage', `--${flag} does not apply to a Dockerfile`, {
    hint: 'the Dockerfile and .dockerignore decide what is in the image',
  })
}

async function deployDockerfile(
  session: Session,
  dir: string,
  file: string,
  options: DeployOptions,
): Promise<Sources> {
  const startedMs = performance.now()
  const { client, terminal } = session
  if (!(await hasCommandVersion(client, storedImages.since))) {
    throw tooOldError(client.url, 'for a Dockerfile', 'upgrade fnd on every node and retry')
  }
  const { buildDirectory, procfileCommandsOf } = await import('../build/dockerfile.ts')
  const names = namesOf(dir, options, text => terminal.note(text))
  terminal.note(`mode: image (${file})`)
  const { image, annotation } = await buildDirectory(session, { ...names, dir, file }, options)
  await deployOfImage(
    session,
    image,
    { ...options, ...names, annotation, commands: procfileCommandsOf(dir), isBuilt: true },
    startedMs,
  )
  return { inputs: [resolve(dir, file)], files: [], inputDir: resolve(dir) }
}

async function deployOfImage(
  session: Session,
  image: string,
  options: DeployOptions & ImageChoices & { readonly isBuilt?: boolean },
  startedMs = performance.now(),
): Promise<void> {
  const path = image.replace(/@.*$/, '').replace(/:[^:/]*$/, '')
  const name = options.name ?? nameFrom(basename(path))
  const names = { app: options.app ?? 'default', name }
  const sent = annotationsOf(fnFieldsFrom(options))
  const stored = await storedAnnotations(session.client, names.app, name)
  const deployed = await deployImage(session, image, { ...options, ...names })
  const tookS = ((performance.now() - startedMs) / 1000).toFixed(2)
  await session.checkServices()
  // The trial start may have made it a web service.
  const now = await storedAnnotations(session.client, names.app, name)
  const mode = { [commandsSetting]: now?.[commandsSetting] }
  await warnOfSettings(session, {
    ...names,
    stored,
    sent: { ...sent, ...mode },
    manifest: undefined,
  })
  const write = { stored, sent: options.annotation }
  const schedules = await describeScheduleWrite(`${names.app}/${name}`, write)
  await session.print(deployed, () => {
    const pin = deployed.digest === null ? [] : [`  pinned to ${deployed.digest}`]
    const [first, ...rest] = describe(deployed, tookS).split('\n')
    return [first, ...pin, ...rest, ...schedules].join('\n')
  })
  await warnOfCertificates(session, [deployed])
}

/** Returns the bundle's content, from which `--watch` learns which files to watch. */
async function deploy(
  session: Session,
  path: string,
  options: DeployOptions,
): Promise<BundleContent> {
  const startedMs = performance.now()
  const names = namesOf(path, options, text => session.terminal.note(text))
  const content = await buildBundleContent(path, options)
  for (const note of content.notes ?? []) session.terminal.note(note)
  const isSite = content.manifest.kind === 'static'
  if (isSite && /^(dist|build|out|public|_site)\/\1$/.test(`${names.app}/${names.name}`)) {
    session.terminal.note(
      `warning: the ${names.name} of another project would replace this site; name it with --app`,
    )
  }
  const config = configOf(options)
  await hintAtRedis(session, { ...names, config }, path)
  const origin = { source: sourceOf(path), isNamed: options.name !== undefined }
  const stored = await storedAnnotations(session.client, names.app, names.name)
  const adopted = await adoptSchedules(
    session,
    { declared: content.schedules ?? [], stored },
    options,
  )
  const annotation = { ...adopted, ...options.annotation }
  const deployed = await deployBundle(session, content, {
    ...options,
    ...names,
    ...origin,
    annotation,
  })
  await session.checkServices()
  const tookS = ((performance.now() - startedMs) / 1000).toFixed(2)
  const sent = annotationsOf(fnFieldsFrom(options))
  await warnOfSettings(session, { ...names, stored, sent, manifest: content.manifest })
  if (session.isJson) {
    // While watching, print one document per line.
    const text = JSON.stringify(deployed, null, options.watch === true ? 0 : 2)
    await session.terminal.line(text)
  } else {
    const write = { stored, sent: annotation }
    const schedules = await describeScheduleWrite(`${names.app}/${names.name}`, write)
    const shown = isSite
      ? { ...deployed, url: deployed.url?.replace(/\/?$/, '/') ?? null }
      : deployed
    await session.terminal.line([describe(shown, tookS), ...schedules].join('\n'))
  }
  await warnOfCertificates(session, [deployed])
  return content
}

/** Returns the app and function names: from the flags, or else from the file or directory. */
export function namesOf(
  path: string,
  options: { readonly app?: string; readonly name?: string },
  warn?: (text: string) => void,
): { app: string; name: string } {
  const isDir = statSync(path, { throwIfNoEntry: false })?.isDirectory() === true
  const full = resolve(path)
  const stem = basename(full, isDir ? '' : extname(full))
  // For a generic name such as `shop/index.ts`, the directory names the function.
  const isGeneric = !isDir && /^(index|main|func|mod)$/.test(nameFrom(stem))
  const source = isGeneric ? basename(dirname(full)) : stem
  const derive = (flag: string) => {
    const name = nameFrom(source)
    for (const text of lostLetterWarnings(source, name, `choose one with ${flag}`)) warn?.(text)
    return name
  }
  return {
    app: options.app ?? (isDir ? derive('--app') : 'default'),
    name: options.name ?? derive('--name'),
  }
}

/** Replaces everything except letters, digits, `_` and `-` by `-`. */
export function nameFrom(text: string): string {
  const name = text.replace(/[^A-Za-z0-9_-]+/g, '-').replace(/^-+|-+$/g, '')
  return name === '' ? 'default' : name
}

function describe(deployed: Deployed, tookS: string): string {
  const text = [
    describeAddresses(deployed, tookS),
    ...tcpNotes(deployed),
    ...privateNotes(deployed),
  ].join('\n')
  return deployed.note === undefined ? text : `${text}\n${deployed.note}`
}

function describeAddresses(deployed: Deployed, tookS: string): string {
  const lines = [`deployed ${deployed.app}/${deployed.fn} in ${tookS} s`]
  const { app, fn, version, staged } = deployed
  if (staged !== undefined) {
    lines.push(`v${version} gets ${staged.percent}% of the calls; try it at:`, `  ${staged.url}`)
    return [
      ...lines,
      'send it all calls with:',
      `  fnd traffic ${shellWord(`${app}/${fn}`)} v${version}=100%`,
    ].join('\n')
  }
  if (deployed.has_web === false) return [...lines, ...processNotes(deployed)].join('\n')
  lines.push(...(deployed.host_urls ?? []).map(url => `  ${url}`))
  if (deployed.url !== null)
    lines.push(`  ${deployed.url}`, 'call it with:', `  ${curlOf(deployed)} ${deployed.url}`)
  else lines.push('call it with:', `  ${curlOf(deployed)} -X POST ${deployed.invoke_url}`)
  return [
    ...lines,
    ...processNotes(deployed),
    ...hostNotes(deployed),
    ...prefixNotes(deployed),
  ].join('\n')
}
