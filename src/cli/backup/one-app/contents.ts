/** Sends an app's code, volumes and Redis keys from an unpacked backup to the cluster. */

import type { SavedApp } from '../../../backup/one-app/saved-app.ts'
import type { SavedKeys } from '../../../backup/one-app/saved-keys.ts'
import type { UnpackedBackup } from '../../../backup/one-app/unpacked-backup.ts'
import { CliError } from '../../../base/cli-error.ts'
import { assert } from '../../../base/errors.ts'
import { countOf } from '../../../base/format.ts'
import { streamOf } from '../../../base/streams/adapters.ts'
import { storedHashesOf } from '../../../model/images/stored-image.ts'
import { restoringSetting } from '../../../model/settings/settings.ts'
import { databasesSince } from '../../../redis/databases.ts'
import { copyTree } from '../../../store/bundles/trees/frames.ts'
import type { Trees } from '../../../store/bundles/trees/trees.ts'
import { openAppKeys } from '../../apps/redis-copy/app-keys.ts'
import { planCopies, rethrowForUser, runCopy } from '../../apps/redis-copy/reporting.ts'
import { ErrorReply, type OpenDatabase, ReplyReader, textOf } from '../../apps/redis-copy/resp.ts'
import { Source } from '../../apps/redis-copy/source.ts'
import { changeAndFollow } from '../../changes.ts'
import type { FndClient } from '../../client.ts'
import { uploadTar } from '../../deploy/upload/bundle.ts'
import { ProgressBar } from '../../deploy/upload/progress.ts'
import type { Session } from '../../session.ts'
import { mountedVolumes } from './plan.ts'

const failuresShownMax = 20

export async function sendCode(
  session: Session,
  { bundles }: UnpackedBackup,
  saved: SavedApp,
): Promise<void> {
  const needed = saved.fns.flatMap(({ fn }) => storedHashesOf(fn).map(hash => ({ fn, hash })))
  for (const { fn, hash } of needed) {
    session.terminal.progress(`uploading the code of ${fn.name}`)
    if (bundles.trees.has(hash)) {
      await sendTree(session.client, bundles.trees, hash)
      continue
    }
    const tar = bundles.tar(hash)
    assert(tar !== undefined, 'the backup has the code that it does not list as missing')
    await uploadTar(session, { id: hash, bytes: tar.bytes, chunks: () => tar.chunks })
  }
}

function sendTree(client: FndClient, trees: Trees, hash: string): Promise<void> {
  return copyTree(async ({ ids }) => {
    const response = await client.open('POST /fnd/v1/trees/:hash', {
      hash,
      headers: { 'content-type': 'application/octet-stream' },
      ...(ids.length > 0 && { bytes: streamOf(trees.read(ids)) }),
    })
    if (!response.ok) throw await client.failure(response)
    const body = await response.json()
    return { ids: body.missing, bytes: body.missing_bytes }
  })
}

export async function sendVolumes(
  { client, terminal }: Session,
  backup: UnpackedBackup,
  saved: SavedApp,
): Promise<void> {
  for (const { fnName, names, snapshot } of mountedVolumes(saved)) {
    assert(snapshot !== undefined, 'the backup was checked')
    const bar = new ProgressBar(terminal, `restoring the volume of ${fnName}`)
    for (const bytes of Object.values(snapshot.sizes)) bar.expect(bytes)
    const response = await client.open('PUT /fnd/v1/volumes/:app/:fn', {
      app: saved.app.name,
      fn: fnName,
      query: { names: names && JSON.stringify(names) },
      headers: { 'content-type': 'application/x-tar' },
      bytes: streamOf(counted(backup.tarOf(snapshot), bar)),
    })
    if (!response.ok) throw await client.failure(response)
  }
}

async function* counted(
  chunks: AsyncIterable<Uint8Array>,
  bar: ProgressBar,
): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    bar.advance(chunk.length)
    yield chunk
  }
}

/** Returns the number of keys. */
export async function sendKeys(
  session: Session,
  backup: UnpackedBackup,
  saved: SavedApp,
  app_id: string,
): Promise<number> {
  const count = await replaceKeys(session, backup, saved, app_id)
  if (saved.isRedisOff) {
    const query = { keep_keys: 'true' }
    await changeAndFollow(session, 'DELETE /fnd/v1/apps/:app_id/redis', { app_id, query })
  }
  return count
}

async function replaceKeys(
  session: Session,
  backup: UnpackedBackup,
  { app, redis }: SavedApp,
  app_id: string,
): Promise<number> {
  const { client } = session
  if (redis === undefined) {
    await changeAndFollow(session, 'DELETE /fnd/v1/apps/:app_id/redis', { app_id })
    return 0
  }
  await changeAndFollow(session, 'PUT /fnd/v1/apps/:app_id/redis', { app_id })
  await changeAndFollow(session, 'POST /fnd/v1/apps/:app_id/redis/flush', { app_id })
  const keys = backup.keysOf(redis)
  if (keys === undefined) return 0
  const sides = { from: databasesOf(keys), to: await openAppKeys(client, app.name) }
  let failures = 0
  const { copied } = await runCopy(session, {
    verb: 'imported',
    copies: await planCopies(await Source.ofApp(await sides.from(0), '*'), sides),
    existing: 'replace',
    onFailure(key, reason) {
      failures += 1
      if (failures <= failuresShownMax)
        session.terminal.note(`cannot restore the key ${key}: ${reason}`)
    },
  })
  if (client.clusterVersion >= databasesSince) await copyEventFlags(sides.from, sides.to)
  if (failures === 0) return copied
  throw new CliError('failed', `${countOf(failures, 'Redis key')} could not be restored`, {
    hint: `give the nodes the original's FND_REDIS_ limits, or go on without those keys: fnd apps update ${app.name} --annotation ${restoringSetting}=`,
  })
}

async function copyEventFlags(from: OpenDatabase, to: OpenDatabase): Promise<void> {
  const [flags] = await (await from(0))([['FND.EVENTS']])
  const [reply] = await (await to(0))([['FND.EVENTS', textOf(flags)]])
  if (reply instanceof ErrorReply) rethrowForUser(reply)
}

function databasesOf(keys: SavedKeys): OpenDatabase {
  return async database => async commands => {
    const reader = new ReplyReader()
    for (const command of commands) reader.feed(Buffer.from(keys(command, database), 'latin1'))
    return reader.replies
  }
}
