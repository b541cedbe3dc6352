/** Uploads a bundle, and creates or updates its app, function and trigger on the server. */

import { shellWord } from '../../base/shell-word.ts'
import type { BundleContent } from '../../bundler/bundle.ts'
import { commandsSetting, ownCommandOnly } from '../../model/image-service.ts'
import { privateSetting } from '../../model/settings.ts'
import type { BodyOf } from '../../wire/client.ts'
import type { WireDeploy } from '../../wire/deploys.ts'
import type { FndClient, RouteResponse } from '../client.ts'
import { fnFieldsFrom } from '../function-options.ts'
import { endpointOf, findApp, httpEndpoint, invokeEndpoint } from '../objects.ts'
import { isHandler, withStdioAdapter } from '../project/stdio-adapter.ts'
import { hasCode } from '../server-errors.ts'
import type { Session } from '../session.ts'
import { type ImagePlan, imageHasReleaseCommand } from './build/image-mode.ts'
import { afterReleaseCommands, hasReleaseCommand } from './commit/release-command.ts'
import { checkStillDeployed } from './commit/superseded.ts'
import { hostFieldsFrom, hostUrlsOf } from './flags/hosts.ts'
import {
  annotationsOf,
  checkConflicts,
  checkStaysService,
  digestKey,
  pathConflictError,
  sourceKey,
} from './plan/conflicts.ts'
import { seenPathsOf } from './report/prefixes.ts'
import { checkFirstResponse } from './trial/first-response.ts'
import { detectMode, sendTrial, tryStart } from './trial/trial.ts'
import type { Code, Deployed, FnDeployOptions } from './types.ts'
import { uploadBundle } from './upload/bundle.ts'

export async function deployBundle(
  session: Pick<Session, 'client' | 'terminal'>,
  built: BundleContent,
  flags: FnDeployOptions,
): Promise<Deployed> {
  const isStdio = flags.format === 'default' && !isHandler(built)
  const content = isStdio ? withStdioAdapter(built, flags.dialect === 'iron') : built
  const given = isStdio ? { ...flags, format: 'http-stream' } : flags
  const { source: givenSource, isNamed, ...target } = given
  // With `--name`, a function from another file may be replaced.
  const source = await checkConflicts(session.client, isNamed === true ? target : given)
  const options = {
    ...target,
    ...(givenSource === undefined ? {} : { source: source ?? givenSource }),
  }
  const app = built.modeReason === undefined ? undefined : await findApp(session.client, given.app)
  await checkStaysService(session.client, app?.id, given.name, built)
  const image = await uploadBundle(session, content)
  const deploy = () => tryAndCommit(session, { image, digest: null, content }, options)
  if (!hasReleaseCommand(content)) return deploy()
  const body = deployOf({ image, digest: null }, options)
  return afterReleaseCommands(
    session,
    { app: options.app, route: 'POST /fnd/v1/deploys', body },
    deploy,
  )
}

async function tryAndCommit(
  session: Pick<Session, 'client' | 'terminal'>,
  { image, content }: Code & { readonly content: BundleContent },
  options: FnDeployOptions,
): Promise<Deployed> {
  const trial =
    options.check === true ? await tryStart(session, { image, digest: null, content }, options) : {}
  // The server knows a web service and a static site by its manifest.
  const isApp = trial.isApp === true
  const tried = { ...options, ...(trial.runtime && { runtime: trial.runtime }) }
  return commitTried(session, { image, digest: null, isApp, content }, tried, trial)
}

/** Runs the release command and the trial start of an image that the server has, and deploys it. */
export async function deployProvidedImage(
  session: Pick<Session, 'client' | 'terminal'>,
  code: Code,
  { mode, annotations }: ImagePlan,
  flags: FnDeployOptions,
): Promise<Deployed> {
  const annotate = (more: object) => ({ ...flags, annotation: { ...flags.annotation, ...more } })
  const options = annotate(annotations)
  const service = { ...code, isApp: true }
  const found = mode === 'detect' ? await detectMode(session, code, options) : undefined
  if (found?.isService)
    return commitTried(session, service, annotate({ [commandsSetting]: ownCommandOnly }), found)
  if (mode !== 'service') return commitCode(session.client, code, options)
  const deploy = async () => {
    const trial = options.check === true ? await tryStart(session, code, options) : {}
    return commitTried(session, { ...code, isApp: trial.isApp === true }, options, trial)
  }
  if (!imageHasReleaseCommand(annotations)) return deploy()
  const body = deployOf(service, options)
  return afterReleaseCommands(
    session,
    { app: options.app, route: 'POST /fnd/v1/deploys', body },
    deploy,
  )
}

/** If the trial start was postponed, the deploy fails as that would have. */
async function commitTried(
  session: Pick<Session, 'client' | 'terminal'>,
  code: Code,
  options: FnDeployOptions,
  trial: { readonly isPostponed?: boolean | undefined },
): Promise<Deployed> {
  const { client } = session
  if (!trial.isPostponed) return commitCode(client, code, options)
  const body = { ...deployOf(code, options), check: true }
  const annotations = Object(body.annotations)
  const candidate = { subject: 'the service', content: code.content, annotations }
  const send = () => client.open('POST /fnd/v1/deploys', { body })
  const response = await sendTrial(session, { send, blame: () => candidate })
  const deployed = await checkFirstResponse(session, {
    ...candidate,
    deployed: await readDeploy(client, response, options),
    isFollowed: response.headers.has('fnd-rollout-path'),
    resend: async () => readDeploy(client, await send(), options),
  })
  return confirmed(client, response, deployed)
}

/** Changes the app, the function and its trigger atomically. */
export async function commitCode(
  client: FndClient,
  code: Code,
  options: FnDeployOptions,
): Promise<Deployed> {
  const response = await client.open('POST /fnd/v1/deploys', { body: deployOf(code, options) })
  if (response.status === 404) {
    const { checkOldestServerRuns } = await import('./old-servers/features.ts')
    checkOldestServerRuns(client.url, code.content, options)
    const { commitInSteps } = await import('./old-servers/in-steps.ts')
    return commitInSteps(client, code, options)
  }
  return confirmed(client, response, await readDeploy(client, response, options))
}

async function readDeploy(
  client: FndClient,
  response: RouteResponse<'POST /fnd/v1/deploys'>,
  { app }: FnDeployOptions,
): Promise<WireDeploy> {
  if (response.ok) return response.json()
  const failure = await client.failure(response)
  throw hasCode(failure, 'trigger-source-exists') ? pathConflictError(app, failure) : failure
}

async function confirmed(client: FndClient, response: Response, stored: WireDeploy) {
  const deployed = deployedFrom(client, stored)
  await checkStillDeployed(client, response, [deployed])
  return deployed
}

export function percentOf({ traffic }: Pick<FnDeployOptions, 'traffic'>): number | undefined {
  return traffic === false ? 0 : traffic
}

export function deployedFrom(client: FndClient, stored: WireDeploy): Deployed {
  const { app, fn, trigger, version, widened_from } = stored
  const staged = { url: version.url ?? version.invoke_url, percent: version.percent }
  return {
    app: app.name,
    fn: fn.name,
    app_id: app.id,
    fn_id: fn.id,
    url: trigger === null ? null : (endpointOf(trigger, httpEndpoint) ?? null),
    invoke_url: endpointOf(fn, invokeEndpoint) ?? `${client.url}/invoke/${fn.id}`,
    ...(fn.annotations?.[privateSetting] === true && { private: true }),
    ...hostUrlsOf(client.callsUrl, trigger),
    ...seenPathsOf(client.callsUrl, stored),
    ...(stored.processes && { processes: stored.processes }),
    ...(stored.has_web === false && { has_web: false }),
    ...(stored.tcp && { tcp: stored.tcp }),
    version: version.version,
    ...(version.current ? {} : { staged }),
    ...(widened_from === undefined ? {} : { note: widenedNote(stored) }),
  }
}

function widenedNote({ app, fn, trigger, version, widened_from: former }: WireDeploy): string {
  const others = version.current ? 'an earlier version' : 'the current version'
  return (
    `${app.name}/${fn.name}: ${former} became ${trigger?.source} for all versions, ` +
    'and a rollback does not undo that\n' +
    `${others} now sees the path / instead of /t/${app.name}${former}; ` +
    `to undo it, deploy its code with --path ${shellWord(former ?? '')}`
  )
}

function deployOf(
  { image, digest, isApp = false }: Code,
  options: FnDeployOptions,
): BodyOf<'POST /fnd/v1/deploys'> {
  const { app, name, path, source } = options
  const fields = fnFieldsFrom(options)
  const annotations = {
    // An empty value removes the digest of the previous image.
    [digestKey]: digest ?? '',
    ...annotationsOf(fields),
    ...(source === undefined ? {} : { [sourceKey]: source }),
  }
  return {
    ...fields,
    percent: percentOf(options),
    app,
    name,
    image,
    annotations,
    is_app: isApp,
    has_trigger: options.trigger,
    ...(path === undefined ? {} : { source: `/${path.replace(/^\/+/, '')}` }),
    ...hostFieldsFrom(options),
  }
}
