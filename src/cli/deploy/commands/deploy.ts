import { existsSync, statSync } from 'node:fs'
import { CliError } from '../../../base/cli-error.ts'
import { configOf } from '../../../bundler/content.ts'
import { gitCommitOf } from '../../access/git-commit.ts'
import { composeFilesAmong } from '../../compose/find.ts'
import { addComposeOptions, checkWithoutCompose } from '../../compose/options.ts'
import { otherAppHint } from '../../connection/server-errors.ts'
import { yesOption } from '../../consent/confirm.ts'
import { addFnOptions } from '../../flags/function-options.ts'
import { noWaitOption } from '../../flags/options.ts'
import { findExisting } from '../../objects.ts'
import { type CliCommand, Session } from '../../session.ts'
import { DeployAttempts } from '../attempts.ts'
import { checkPathFlag } from '../flags/address-check.ts'
import { addBuildOptions, addCodeOptions, refuseBuildFlags } from '../flags/code-options.ts'
import { addHostOptions } from '../flags/hosts.ts'
import { namesOf } from '../flags/names.ts'
import { warnOfCertificates } from '../report/certificates.ts'
import { checkRollbackOnFailure } from '../rollback-on-failure.ts'
import { withServerChecks } from '../server.ts'
import type { DeployOptions } from '../types.ts'
import { noteUnreportedFailure } from '../unreported-failure.ts'
import type { Sources } from '../watch.ts'
import { percentage } from './versions.ts'

export function addDeploy(program: CliCommand): void {
  const command = program
    .command('deploy')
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
      '--image',
      '--rollback-on-failure',
    )
    .description(
      'deploy a function, a web service, a static site, an image, a project or Compose files',
    )
    .argument(
      '[file-or-dir]',
      'TypeScript or JavaScript code, a directory with a start command, a Dockerfile or an index.html, a project, a Compose file, or with --exec an executable (default: the project in this directory)',
    )
    .option('--image <reference>', 'deploy this Docker image, pinned to its current digest')
    .option('--dockerfile [file]', "build the directory's Dockerfile, and deploy the image")
    .option('--app <app>', 'app name (default: the directory name, or "default" for a file)')
    .option('--name <name>', 'name in the app (default: that of the file, directory or image)')
    .option('--path <source>', 'URL path under /t/<app> (default: /<name>)')
  addHostOptions(command)
    .option('--no-host', 'remove the host names of earlier deploys')
    .option('--no-redirect-www', 'turn --redirect-www off')
    .option('--no-trigger', 'create no trigger; only callers with a token reach it')
  addCodeOptions(command)
    .option('--no-check', 'skip the trial start that precedes the deploy')
    .option('--watch', 'redeploy whenever a source file changes')
    .option('--traffic <percent>', 'share of calls for the new version (default: 100%)', percentage)
    .option('--no-traffic', 'serve the new version only at its own URL')
    .option('--push', 'push the images that a project builds')
    .option('--update-images', 'also give databases the newest image of their tag or build')
    .option(
      '--force',
      "replace another stage's app, or a service whose secrets or volumes its successor lacks",
    )
    .option('--rollback-on-failure', 'if the deploy fails, undo what it has changed')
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
    .example('fnd deploy compose.yaml fnd.yaml', 'a Compose file, and one that overrides it')
    .exitOverride(error => {
      if (error.exitCode !== 0) noteUnreportedFailure(new Session(program.host, program.opts()))
      throw error
    })
    .run(deployAny)
}

export function addDiff(program: CliCommand): void {
  const command = program
    .command('diff')
    .commonOptions('--app', '--stage', '--prune', '--exit-code')
    .description('show what deploying a project would change')
    .argument(
      '[file-or-dir]',
      'directory with app.yaml or func.yaml, or a Compose file (default: this directory)',
    )
    .option('--app <app>', 'app name (default: from app.yaml)')
    .option('--exit-code', 'exit with 1 if there are changes')
  addFnOptions(addProjectOptions(command))
    .example('fnd diff --stage production --prune', 'include what would be removed')
    .run(
      async (
        session,
        path: string | undefined,
        more: readonly string[],
        options: DeployOptions & { exitCode?: boolean },
      ) => {
        const files = composeFilesAmong(path, more)
        const dry = { ...withServerChecks(session.client, options), isDry: true }
        const { changes } = files
          ? await (await import('../../compose/deploy.ts')).deployCompose(session, files, dry)
          : await diffProjects(session, path, dry)
        if (options.exitCode && changes.some(({ action }) => action !== 'keep'))
          throw new CliError('failed', 'the server differs from the files')
      },
    )
}

async function diffProjects(session: Session, path: string | undefined, options: DeployOptions) {
  await checkWithoutCompose(session, 'diff', path, options)
  const dirs = await projectsAt(path)
  if (dirs.length === 0)
    throw new CliError('usage', `${path ?? 'this directory'} has no app.yaml or func.yaml`)
  return (await import('../../project/deploy.ts')).deployProjects(session, dirs, options)
}

function addProjectOptions(command: CliCommand): CliCommand {
  return addComposeOptions(addBuildOptions(command))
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
  more: readonly string[],
  flags: DeployOptions,
): Promise<void> {
  const isGuessed = flags.app === undefined && !existsSync(path ?? '.')
  const attempts = new DeployAttempts(session, { ...flags, isGuessed })
  const options: DeployOptions = { ...flags, expectation: 'running', deployAttempts: attempts }
  const once = await attempts.watch(async (): Promise<PreparedDeploy['deploy']> => {
    checkRollbackOnFailure(session, options)
    const files = composeFilesAmong(path, more)
    if (files !== undefined) return () => deployComposeOnce(session, files, options)
    await checkWithoutCompose(session, 'deploy', path, options)
    return (await prepareDeploy(session, path, options)).deploy
  })
  const deploy: typeof once = async (...args) => {
    const sources = await attempts.watch(() => once(...args))
    await attempts.end()
    return sources
  }
  if (options.watch !== true) {
    await deploy()
    return
  }
  const { deployOnChange } = await import('../watch.ts')
  await deployOnChange(session, deploy, path ?? '.')
}

export async function deployComposeOnce(
  session: Session,
  files: readonly string[],
  options: DeployOptions,
): Promise<Sources> {
  const [first = '.'] = files
  session.client.deployStartedMs = performance.now()
  session.client.commit = await gitCommitOf(first, session.host.env)
  const { deployCompose } = await import('../../compose/deploy.ts')
  const { sources } = await deployCompose(session, files, options)
  return (await import('../watch.ts')).mergeSources(first, sources)
}

export interface PreparedDeploy {
  /** The directories of the projects; none for plain code or an image. */
  readonly dirs: readonly string[]
  /** May be called repeatedly. `ofProjects` holds options that apply only to projects. */
  readonly deploy: (onBuild?: () => void, ofProjects?: Partial<DeployOptions>) => Promise<Sources>
}

/** Checks the flags, and finds out what the path is. */
export async function prepareDeploy(
  session: Session,
  path: string | undefined,
  flags: DeployOptions,
): Promise<PreparedDeploy> {
  // The first deploy begins here, before its build.
  const startsMs = [performance.now()]
  let options = withServerChecks(session.client, flags)
  checkPathFlag(session, options.path)
  if (!options.trigger && (options.host || options.redirectWww)) {
    throw new CliError('usage', 'a host name needs a trigger', { hint: 'leave out --no-trigger' })
  }
  const dirs = await projectsToDeploy(path, options)
  const beginSingle = async (): Promise<void> => {
    const { app, name } = namesOf(path ?? '.', options)
    await options.deployAttempts?.begin(app, [name])
  }
  if (dirs.length === 0) {
    checkSingleUse(path, options)
    await beginSingle()
    options = await withEarlierStart(session, path, options)
  }
  const source = options.image === undefined ? (path ?? '.') : undefined
  if (source !== undefined && dirs.length === 0) {
    const { unreadProtectionWarnings } = await import('../../project/unread.ts')
    for (const text of unreadProtectionWarnings(source)) session.terminal.note(text)
  }
  const dockerfile = dirs.length === 0 ? await dockerfileOf(session, source, options) : undefined
  if (dirs.length === 0 && dockerfile === undefined) refuseBuildFlags(options)
  // The first deploy reads the Git commit before the build, whose output would make the directory
  // dirty.
  const commits = [await gitCommitOf(source, session.host.env)]
  if (options.build && dirs.length === 0) {
    await (await import('../build/scripts.ts')).buildProject(session, path ?? '.', {
      config: configOf(options),
      start: options.start,
      platforms: options.platforms,
    })
  }
  // A build changes the watched files, so it runs only once.
  let build = options.build === true
  const once: PreparedDeploy['deploy'] = async (onBuild, ofProjects) => {
    session.client.deployStartedMs = startsMs.pop() ?? performance.now()
    session.client.commit = commits.pop() ?? (await gitCommitOf(source, session.host.env))
    if (dirs.length === 0) {
      await beginSingle()
      const { deploySingle } = await import('../single.ts')
      const { functions, fns } = await deploySingle(
        session,
        path ?? '.',
        dockerfile,
        options,
      ).catch(error => Promise.reject(withAppHint(error, options)))
      await warnOfCertificates(session, functions)
      return fns[0]?.sources ?? { inputs: [], files: [] }
    }
    const { deployProjects } = await import('../../project/deploy.ts')
    const current = { ...options, ...ofProjects, build, onBuild }
    build = false
    const { functions, sources } = await deployProjects(session, dirs, current)
    const { inFieldWords } = await import('../../project/field-words.ts')
    await warnOfCertificates(session, functions, text => inFieldWords(text, session.host.argv))
    return (await import('../watch.ts')).mergeSources(path ?? '.', sources)
  }
  return { dirs, deploy: once }
}

async function withEarlierStart(
  session: Session,
  path: string | undefined,
  options: DeployOptions,
): Promise<DeployOptions> {
  const source = options.image === undefined ? (path ?? '.') : undefined
  if (source !== undefined && !statSync(source, { throwIfNoEntry: false })?.isDirectory())
    return options
  const { recallStart } = await import('../plan/given-start.ts')
  const existing = await findExisting(session.client, namesOf(path ?? '.', options)).catch(error =>
    Promise.reject(withAppHint(error, options)),
  )
  const recalled = await recallStart(session, { existing, path: source }, options)
  const annotation = { ...options.annotation, ...recalled.annotations }
  return { ...recalled.options, annotation }
}

/** Without `--app`, the app's name is only a default, so a token for another app gets a hint. */
function withAppHint(error: unknown, { app }: DeployOptions): unknown {
  const isGuessed = app === undefined && error instanceof CliError && error.hint === otherAppHint
  return isGuessed ? error.with({ hint: "name the token's app with --app" }) : error
}

async function projectsToDeploy(
  path: string | undefined,
  { image, exec, entry, start, mode }: DeployOptions,
): Promise<readonly string[]> {
  if ((image ?? exec ?? entry) !== undefined) return []
  const dirs = await projectsAt(path)
  // With a start command, a file such as config/app.yaml is data of the service.
  const isWhole = start !== undefined || mode === 'service' || mode === 'static'
  return isWhole && !dirs.includes(path ?? '.') && !/\.(?:ya?ml|json)$/i.test(path ?? '')
    ? []
    : dirs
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
  const { chooseDockerfile, storedBuildOf } = await import('../build/dockerfile.ts')
  const file = await chooseDockerfile(path, options, {
    findLast: async () => storedBuildOf(await findExisting(client, namesOf(path, options))).last,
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
