/** `fnd volumes cp` */

import { existsSync, realpathSync, statSync } from 'node:fs'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { basename, dirname, join, posix, resolve } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { streamOf } from '../../../base/streams/adapters.ts'
import { unpackInto } from '../../../volumes/copying/archive.ts'
import { mergeInto } from '../../../volumes/disk/merge.ts'
import { requireFn } from '../../objects.ts'
import type { Session } from '../../session.ts'
import { requireVolume } from './find.ts'
import { LocalSource } from './local-source.ts'

const remotePattern = /^([\w-]+\/[^/:]+|[\w-]{2,}):(.*)$/s

export async function copyFiles(
  session: Session,
  source: string,
  target: string,
  snapshot: number | undefined,
): Promise<void> {
  const { client } = session
  const [from, to] = [remotePattern.exec(source), remotePattern.exec(target)]
  if ((from === null) === (to === null) || (to !== null && snapshot !== undefined)) {
    throw new CliError('usage', 'one side must be <app/fn>:<path>, and the other a local path', {
      hint: 'for example: fnd volumes cp ./data shop/web:data; --snapshot is for copying out',
    })
  }
  const [, name = '', given] = from ?? to ?? []
  const { names, volume } = await requireVolume(client, name)
  const path = given || volume.paths[0]?.path
  if (from === null) {
    if (session.discards.asks && volume.state !== 'unused')
      await session.discards.confirmAhead(client, [
        (await requireFn(client, volume.function)).fn.id,
      ])
    const local = new LocalSource(realpathSync(source), basename(resolve(source)))
    const bytes = streamOf(local.tar())
    const isIntoDirectory = path?.endsWith('/') && statSync(source).isFile()
    const headers = { 'content-type': 'application/x-tar' }
    const response = await client
      .open('PUT /fnd/v1/volumes/:app/:fn/files', {
        ...names,
        query: { path: isIntoDirectory ? path + basename(source) : path },
        headers,
        bytes,
      })
      .catch(error => Promise.reject(local.failure ?? error))
    if (!response.ok) throw local.failure ?? (await client.failure(response))
    for (const changed of local.changed)
      session.terminal.note(`warning: ${changed} changed meanwhile, so its copy is not current`)
  } else {
    const response = await client.open('GET /fnd/v1/volumes/:app/:fn/files', {
      ...names,
      query: { path, snapshot, logs: 'true' },
    })
    if (!response.ok || response.body === null) throw await client.failure(response)
    if (target.endsWith('/')) await mkdir(target, { recursive: true })
    const local = existsSync(target) ? realpathSync(target) : resolve(target)
    for (const log of await receive(response.body, local))
      session.terminal.note(
        `note: also copied ${basename(log)}, the database's log; keep the two together`,
      )
  }
  const inner = volume.paths.filter(one => one.path.startsWith(posix.join(path ?? '', '/')))
  for (const one of snapshot === undefined ? inner : []) {
    session.terminal.note(
      `warning: ${one.path} is kept apart from ${path}; copy ${volume.function}:${one.path} separately`,
    )
  }
  await session.print({ from: source, to: target }, () => `copied ${source} to ${target}`)
}

/** Returns the paths of the logs that came with a database. */
async function receive(tar: AsyncIterable<Uint8Array>, target: string): Promise<string[]> {
  const isDirectory = statSync(target, { throwIfNoEntry: false })?.isDirectory()
  const draft = await mkdtemp(join(isDirectory ? target : dirname(target), '.fnd-'))
  try {
    await unpackInto(tar, draft)
    return mergeInto(draft, target, [])
  } catch (cause) {
    const { detail, message } = Object(cause)
    throw new CliError('failed', `cannot copy to ${target}: ${detail ?? message}`, { cause })
  } finally {
    await rm(draft, { recursive: true, force: true })
  }
}
