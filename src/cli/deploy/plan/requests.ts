/** Turns an app and its uploaded code into the bodies for `POST /fnd/v1/projects`. */

import { isWholeApp } from '../../../model/manifests/manifest.ts'
import { startOrderOf } from '../../../model/services/order.ts'
import { runtimeSetting } from '../../../model/services/runtime.ts'
import type { FndClient } from '../../client.ts'
import { findApp } from '../../objects.ts'
import type { Session } from '../../session.ts'
import { commit } from '../commit/commit.ts'
import { percentOf } from '../flags/code-options.ts'
import type { DeployOptions, DeployRequest, ProjectBody, Target, UploadedFn } from '../types.ts'
import { digestKey } from './conflicts.ts'
import { startsInRollout } from './stateful.ts'

/**
 * Release commands and trial starts may need the private ports, so their services go first. The
 * last request covers all functions.
 */
export async function planRequests(
  session: Session,
  target: Target,
  fns: readonly UploadedFn[],
  options: DeployOptions,
): Promise<DeployRequest[]> {
  const body = bodyOf(session, target, fns, options)
  const servers = body.dry_run || fns.length === 1 ? [] : startOrderOf(body.functions)
  if (servers.length === 0) return [{ body, fns }]
  // This also refuses a mistake anywhere in the project before a database is touched.
  const { changes } = await commit(session, { body: { ...body, dry_run: true }, fns })
  // Redis is enabled before a release command, and would restart the database in the middle of it.
  const enablesRedis = body.redis === true && !(await hasRedis(session.client, body.name))
  const changed = changes.filter(({ action }) => action !== 'keep').map(({ name }) => name)
  const part = { ...body, is_whole: false, redis: body.redis || undefined }
  const early = servers
    .filter(fn => enablesRedis || changed.includes(`${body.name}/${fn.name}`))
    .map(fn => ({
      body: { ...part, functions: [fn] },
      fns: fns.filter(({ name }) => name === fn.name),
    }))
  return [...early, { body, fns }]
}

function bodyOf(
  { flags }: Session,
  { app }: Target,
  fns: readonly UploadedFn[],
  options: DeployOptions,
): ProjectBody {
  const functions = fns.map(fn => {
    const { fields, name, image, annotations, content, imageMode } = fn
    // To try Node, the server would have to wait for the rollout.
    const mustNotWait = flags.wait === false && startsInRollout(fn)
    return {
      ...fields,
      name,
      image,
      // An empty value removes the digest of the previous image.
      annotations: app.is_single ? { [digestKey]: '', ...annotations } : annotations,
      ...((isWholeApp(content?.manifest) || imageMode === 'service') && { is_app: true }),
      ...(imageMode === 'detect' && { detect: true }),
      ...(mayUseNode(fn) && !mustNotWait && { try_node: true }),
    }
  })
  const { prune, check, isDry } = options
  return { ...app, functions, prune, check, dry_run: isDry, percent: percentOf(options) }
}

/** The user has chosen no runtime, and the service is in JavaScript. */
function mayUseNode({ content, annotations }: UploadedFn): boolean {
  if (annotations[runtimeSetting] || content?.manifest.kind !== 'service') return false
  const { cwd, processes } = content.manifest
  const manifest = cwd === undefined ? 'package.json' : `${cwd}/package.json`
  return (
    /\bnode\b/.test(Object.values(processes).join()) ||
    content.files.some(file => file.path === manifest)
  )
}

async function hasRedis(client: FndClient, name: string): Promise<boolean> {
  const app = await findApp(client, name)
  if (app === undefined) return false
  return (await client.request('GET /fnd/v1/apps/:app_id/redis', { app_id: app.id })).enabled
}
