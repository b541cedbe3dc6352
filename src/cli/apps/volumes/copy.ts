/** `fnd volumes cp` */

import { existsSync, realpathSync, rmSync, statSync } from 'node:fs'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { basename, dirname, join, posix, resolve } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { streamOf } from '../../../base/streams/adapters.ts'
import { checkLocalName } from '../../../bundler/platform.ts'
import { describeChange } from '../../../volumes/copying/outcome.ts'
import { unpackInto } from '../../../volumes/copying/unpack.ts'
import { type Merged, mergeInto } from '../../../volumes/disk/merge.ts'
import type { Session } from '../../session.ts'
import { type FoundVolume, requireShared, requireVolume } from './find.ts'
import { LocalSource } from './local-source.ts'
import { confirmOverwrites } from './overwrites.ts'
import { confirmDiscards, prepareVolumeCheck } from './users.ts'

const remotePattern = /^([\w-]+\/[^/:]+|[\w-]{2,}):(.*)$/s

export interface CopyOptions {
  readonly snapshot?: number
  readonly keepOwners?: boolean
}

interface Remote extends FoundVolume {
  readonly path: string
}

export async function copyFiles(
  session: Session,
  source: string,
  target: string,
  { snapshot, keepOwners = false }: CopyOptions,
): Promise<void> {
  const [from, to] = [remotePattern.exec(source), remotePattern.exec(target)]
  if ((from === null) === (to === null) || (to !== null && snapshot !== undefined)) {
    throw new CliError('usage', 'one side must be <app/fn>:<path>, and the other a local path', {
      hint: 'for example: fnd volumes cp ./data shop/web:data; --snapshot is for copying out',
    })
  }
  if (keepOwners && to === null) throw new CliError('usage', '--keep-owners is for copying in')
  const [, name = '', given] = from ?? to ?? []
  const found = await (from === null ? requireShared : requireVolume)(session, name)
  const user = `${found.names.app}/${found.names.fn}`
  const seen = found.volume.paths.flatMap(
    ({ path, mounts }) =>
      mounts?.filter(one => one.function === user).map(one => one.target) ?? path,
  )
  const path = given || (seen[0] ?? found.volume.paths[0]?.path ?? '')
  if (from === null) await copyIn(session, source, { ...found, path }, keepOwners)
  else await copyOut(session, { ...found, path }, target, snapshot)
  const inner = seen.filter(one => one.startsWith(posix.join(path, '/')))
  for (const one of snapshot === undefined ? inner : [])
    session.terminal.note(
      `warning: ${one} is kept apart from ${path}; copy ${user}:${one} separately`,
    )
  await session.print({ from: source, to: target }, () => `copied ${source} to ${target}`)
}

async function copyIn(
  session: Session,
  source: string,
  { volume, names, path }: Remote,
  keepsOwners: boolean,
): Promise<void> {
  const { client } = session
  const stats = statSync(source)
  if (!stats.isFile() && !stats.isDirectory()) {
    throw new CliError('usage', `cannot copy ${source}: it is a pipe, a socket or a device`, {
      hint: 'save its content to a file, and copy that',
    })
  }
  await confirmDiscards(session, volume)
  const checkApp = await prepareVolumeCheck(session, [volume], 'stored')
  const local = new LocalSource(realpathSync(source), basename(resolve(source)), keepsOwners)
  const isIntoDirectory = path.endsWith('/') && stats.isFile()
  const response = await client
    .open('PUT /fnd/v1/volumes/:app/:fn/files', {
      ...names,
      query: {
        path: isIntoDirectory ? path + basename(source) : path,
        owners: keepsOwners ? 'true' : undefined,
      },
      headers: { 'content-type': 'application/x-tar' },
      bytes: streamOf(local.tar()),
    })
    .catch(error => Promise.reject(local.failure ?? error))
  if (!response.ok) throw local.failure ?? (await client.failure(response))
  for (const changed of local.changed)
    session.terminal.note(`warning: ${changed} changed meanwhile, so its copy is not current`)
  for (const special of local.leftOut)
    session.terminal.note(`warning: left out ${special}, which is a pipe, a socket or a device`)
  await checkApp()
}

async function copyOut(
  session: Session,
  { names, path }: Remote,
  target: string,
  snapshot: number | undefined,
): Promise<void> {
  const { client, terminal } = session
  const response = await client.open('GET /fnd/v1/volumes/:app/:fn/files', {
    ...names,
    query: { path, snapshot, logs: 'true' },
  })
  if (!response.ok || response.body === null) throw await client.failure(response)
  if (target.endsWith('/')) await mkdir(target, { recursive: true })
  const local = existsSync(target)
    ? realpathSync(target)
    : join(realpathSync(dirname(target)), basename(target))
  const { logs, databases } = await receive(session, response.body, local)
  for (const database of databases) terminal.note(describeChange(target, database))
  for (const log of logs)
    terminal.note(`note: also copied ${basename(log)}, the database's log; keep the two together`)
}

async function receive(
  session: Session,
  tar: AsyncIterable<Uint8Array>,
  target: string,
): Promise<Merged> {
  const isDirectory = statSync(target, { throwIfNoEntry: false })?.isDirectory()
  const draft = await mkdtemp(join(isDirectory ? target : dirname(target), '.fnd-'))
  using _ = session.terminal.interrupts.defer(() => rmSync(draft, { recursive: true, force: true }))
  try {
    await unpackInto(tar, draft, { checkName: checkLocalName })
    await confirmOverwrites(session, draft, target)
    return mergeInto(draft, target, [])
  } catch (cause) {
    const { code, detail, message } = Object(cause)
    if (code === 'ECONNRESET' || cause instanceof CliError) throw cause
    throw new CliError('failed', `cannot copy to ${target}: ${detail ?? message}`, { cause })
  } finally {
    await rm(draft, { recursive: true, force: true })
  }
}
