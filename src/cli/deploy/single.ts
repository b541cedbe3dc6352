/** Turns a file, a directory or an image into a project with one function. */

import { resolve } from 'node:path'
import { assert } from '../../base/errors.ts'
import type { BundleContent } from '../../bundler/bundle.ts'
import { buildBundleContent, configOf } from '../../bundler/content.ts'
import { ofAppJson } from '../../bundler/schedules.ts'
import { sourceHashKey } from '../../model/images/stored-image.ts'
import { isSetToNode } from '../../model/services/runtime.ts'
import { sourceKey } from '../../model/settings/settings.ts'
import { fnFieldsFrom } from '../flags/function-options.ts'
import { type Existing, findExisting } from '../objects.ts'
import { appDirAbove } from '../project/find.ts'
import { isHandler, withStdioAdapter } from '../project/stdio-adapter.ts'
import type { Session } from '../session.ts'
import {
  builtImageName,
  lastBuildAnnotation,
  procfileCommandsOf,
  storedBuildOf,
} from './build/dockerfile.ts'
import { type ImageChoices, planImage, removedCommands } from './build/image-mode.ts'
import { buildInputsOf } from './build/inputs.ts'
import { buildForServer } from './build/local-docker.ts'
import { hashSources } from './build/source-hash.ts'
import { hostFieldsFrom } from './flags/hosts.ts'
import { namesOf } from './flags/names.ts'
import { deploy } from './pipeline.ts'
import { refuseDroppedRule } from './plan/access-rules.ts'
import { checkConflicts, digestKey, sourceOf } from './plan/conflicts.ts'
import { currentPinOf } from './plan/current-pin.ts'
import { hintAtRedis } from './plan/redis-hint.ts'
import { reportSingle } from './report/single.ts'
import type {
  BuiltFn,
  Deployed,
  DeployOptions,
  DeployResult,
  FnSource,
  NamedOptions,
  Target,
} from './types.ts'
import { mayKeepBuild } from './upload/kept-build.ts'

function singleTarget(options: NamedOptions, build: FnSource['build']): Target {
  const { app, name, path, trigger } = options
  const fields = {
    ...fnFieldsFrom(options),
    ...hostFieldsFrom(options),
    ...(path !== undefined && { source: path.replace(/^\/*/, '/') }),
    ...(!trigger && { triggers: [] }),
  }
  return { app: { name: app, is_single: true }, fns: [{ name, fields, build }] }
}

export async function deploySingle(
  session: Session,
  path: string,
  dockerfile: string | undefined,
  flags: DeployOptions,
): Promise<DeployResult> {
  const startedMs = performance.now()
  const options = { ...flags, ...namesOf(path, flags, text => session.terminal.note(text)) }
  const target = singleTarget(options, () => {
    if (flags.image !== undefined) return fromImage(session, flags.image, options)
    if (dockerfile !== undefined) return fromDockerfile(session, path, dockerfile, options)
    return fromFiles(session, path, options, flags)
  })
  const report = (result: DeployResult) => reportSingle(session, result, startedMs)
  const isOfFiles = (flags.image ?? dockerfile) === undefined
  const checkAgain = async (existing: Existing) =>
    isOfFiles && checkConflicts(session.client, existing, sourceOf(path), flags)
  const fns = target.fns.map(fn => ({ ...fn, checkAgain }))
  const whole: Target = { ...target, fns, report }
  return deploy(session, [{ ...whole, replan: async () => whole }], options)
}

/** Prints no result, and adopts no schedules. */
export async function deployBundle(
  session: Session,
  bundle: BundleContent,
  options: NamedOptions,
): Promise<Deployed> {
  const existing = await findExisting(session.client, options)
  const target = singleTarget(options, async () => fromBundle(existing, bundle, options))
  const [deployed] = (await deploy(session, [target], options)).functions
  assert(deployed, 'the deploy has one function')
  return deployed
}

async function fromFiles(
  session: Session,
  path: string,
  options: NamedOptions,
  flags: DeployOptions,
): Promise<BuiltFn> {
  const { client, terminal } = session
  const { app, name } = options
  const existing = await findExisting(client, options)
  const sent = fnFieldsFrom(options).annotations
  const isForNode = isSetToNode(sent, existing.fn?.annotations)
  const content = await buildBundleContent(path, {
    ...options,
    isForNode,
    projectDir: appDirAbove(path),
  })
  refuseDroppedRule(content, sent, existing.fn?.annotations, existing.app?.annotations)
  for (const note of content.notes ?? []) terminal.note(note)
  const isSite = content.manifest.kind === 'static'
  if (isSite && /^(dist|build|out|public|_site)\/\1$/.test(`${app}/${name}`)) {
    terminal.note(
      `warning: the ${name} of another project would replace this site; name it with --app`,
    )
  }
  await hintAtRedis(session, { app, name, config: configOf(options) }, existing, path)
  const source = await checkConflicts(client, existing, sourceOf(path), flags)
  const annotation = { ...options.annotation, [sourceKey]: source }
  const built = fromBundle(existing, content, { ...options, annotation })
  return { ...built, schedules: { declared: content.schedules ?? [] } }
}

function fromBundle(existing: Existing, bundle: BundleContent, options: NamedOptions): BuiltFn {
  const isStdio = options.format === 'default' && !isHandler(bundle)
  const content = isStdio ? withStdioAdapter(bundle, options.dialect === 'iron') : bundle
  const adapted = isStdio ? { ...options, format: 'http-stream' } : options
  const annotations = fnFieldsFrom(adapted).annotations ?? {}
  return { existing, annotations, code: { content }, sources: bundle }
}

async function fromDockerfile(
  session: Session,
  dir: string,
  file: string,
  options: NamedOptions,
): Promise<BuiltFn> {
  const { client, terminal, host } = session
  terminal.note(`mode: image (${file})`)
  const image = builtImageName(options.app, options.name)
  const build = { image, owner: options.app, dir, file, ...buildInputsOf(options, host.env) }
  const stored = storedBuildOf(await findExisting(client, options), configOf(options))
  const sourceHash = await hashSources(build)
  const repeated = mayKeepBuild(build, options.updateImages)
    ? { fnName: options.name, sourceHash }
    : undefined
  const buildName = await buildForServer(
    session,
    { ...build, projectDir: appDirAbove(build.dir) },
    stored,
  )
  const annotation = {
    [sourceHashKey]: sourceHash,
    ...lastBuildAnnotation(build),
    ...options.annotation,
  }
  const commands = procfileCommandsOf(dir)
  const built = await fromImage(session, image, { ...options, annotation, commands, isBuilt: true })
  const sources = { inputs: [resolve(dir, file)], files: [], inputDir: resolve(dir) }
  const code = { ...built.code, buildName, repeated }
  return { ...built, code, sources, schedules: { declared: ofAppJson({ dir: resolve(dir) }) } }
}

async function fromImage(
  session: Session,
  image: string,
  options: NamedOptions & ImageChoices & { readonly isBuilt?: boolean },
): Promise<BuiltFn> {
  const { pull, isBuilt } = options
  const existing = await findExisting(session.client, options)
  const sent = fnFieldsFrom(options).annotations ?? {}
  const plan = planImage(options, sent, existing.fn?.annotations ?? {})
  const removed = removedCommands(plan, existing.fn?.annotations ?? {}).join(', ')
  if (removed !== '')
    session.terminal.note(`warning: this deploy removes the commands that it omits: ${removed}`)
  // `--pull always` follows the tag, so nothing is pinned.
  const annotations = { ...(pull === 'always' && { [digestKey]: '' }), ...sent }
  const current = currentPinOf(existing.fn, image, false)
  const code = { image, plan, transfer: { pull, isBuilt, current } }
  return { existing, annotations, code, sources: { inputs: [], files: [] } }
}
