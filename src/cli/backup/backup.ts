import {
  closeSync,
  existsSync,
  fsyncSync,
  openSync,
  renameSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs'
import { dirname } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { ignoreCodes } from '../../base/errors.ts'
import { fsyncDirSync } from '../../base/files/fsync.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { CliCommand, Session } from '../session.ts'

export function addBackup(program: CliCommand): void {
  program
    .command('backup')
    .description("back up a running cluster; the file contains the cluster's secrets")
    .argument(
      '[file]',
      'output file, or - for standard output (default: named after the cluster and log index)',
    )
    .option('--force', 'overwrite an existing file')
    .example('fnd backup', 'write to the current directory')
    .example('fnd backup /var/backups/fnd --force', 'overwrite the previous backup')
    .example('fnd backup - | gpg -e -r ops > fnd.gpg', 'encrypt the backup')
    .run(async (session, file: string | undefined, options: { force?: boolean }) => {
      if (
        file &&
        ignoreCodes(['ENOENT', 'ENOTDIR', 'EACCES'], () => statSync(file).isDirectory())
      ) {
        throw new CliError(options.force ? 'failed' : 'usage', `${file} is a directory`, {
          hint: 'name a file in it',
        })
      }
      const response = await session.client.open('GET /fnd/v1/backup', {
        headers: { 'fnd-accept-incomplete': 'true' },
      })
      if (!response.ok || response.body === null) throw await session.client.failure(response)
      const path = file ?? nameFrom(response)
      warnOfMissing(session, response)
      const complete = isComplete(response)
      if (path === '-') {
        for await (const chunk of chunksOf(response)) await session.terminal.write(chunk)
        if (!complete) throw incompleteError('the backup is incomplete')
        return reportSaved(session)
      }
      if (existsSync(path) && options.force !== true) {
        await response.body.cancel()
        throw new CliError('usage', `${path} exists`, { hint: 'replace it with --force' })
      }
      // Under its own name it would replace a complete backup, or count as one in a rotation.
      const target = complete ? path : `${path}.incomplete`
      const bytes = await save(session, response, target)
      const index = Number(response.headers.get('fnd-applied-index'))
      await session.print(
        { file: target, bytes, index, complete },
        () => `saved entry ${index} to ${target}: ${bytes} bytes`,
      )
      if (!complete) throw incompleteError(`the backup is incomplete, and was saved as ${target}`)
      await reportSaved(session)
    })
}

/** The backup is good even if the cluster cannot record it, as during an upgrade. */
async function reportSaved({ client, terminal }: Session): Promise<void> {
  try {
    await client.request('POST /fnd/v1/backup/saved')
  } catch (cause) {
    if (!(cause instanceof CliError)) throw cause
    terminal.note(`note: the backup is complete, but fnd status will not show it: ${cause.message}`)
  }
}

function isComplete({ headers }: Response): boolean {
  return headers.get('fnd-backup-complete') === 'true'
}

function incompleteError(message: string): CliError {
  return new CliError('incomplete', message, {
    hint: 'keep your older backups, repair what fnd status names, and run it again',
  })
}

function warnOfMissing({ terminal }: Session, response: Response): void {
  const damaged = response.headers.get('fnd-damaged-files')
  if (damaged !== null) {
    terminal.note(`warning: the backup lacks damaged files: ${decodeURIComponent(damaged)}`)
  }
  const count = Number(response.headers.get('fnd-missing-bundles') ?? 0)
  if (count === 0) return
  terminal.note(
    'warning: the backup lacks the code of some apps, because no node has it ' +
      `(bundles: ${count}); the server's log lists them`,
  )
}

/** Returns the file name that the server suggests, unless it could leave this directory. */
function nameFrom(response: Response): string {
  const text = response.headers.get('content-disposition') ?? ''
  const name = /filename="([A-Za-z0-9][A-Za-z0-9._-]*)"/.exec(text)?.[1]
  return name ?? 'fnd.backup'
}

/** Saves the backup atomically and durably, readable only by its owner. */
async function save(session: Session, response: Response, path: string): Promise<number> {
  const draft = `${path}.part`
  const file = await createDraft(draft, response)
  let bytes = 0
  let isSaved = false
  try {
    for await (const chunk of chunksOf(response)) {
      writeAll(file, chunk, draft)
      bytes += chunk.length
      session.terminal.progress(`${bytes} bytes`)
    }
    catchDiskFull(draft, () => fsyncSync(file))
    renameSync(draft, path)
    isSaved = true
  } finally {
    closeSync(file)
    if (!isSaved) rmSync(draft, { force: true })
  }
  fsyncDirSync(dirname(path))
  return bytes
}

async function createDraft(path: string, response: Response): Promise<number> {
  try {
    return openSync(path, 'w', 0o600)
  } catch (cause) {
    await response.body?.cancel()
    const dir = dirname(path)
    const { code = '' } = cause as NodeJS.ErrnoException
    const elsewhere = 'name a file in another folder'
    if (code === 'ENOENT') {
      const hint = `create it with: mkdir -p ${shellWord(dir)}`
      throw new CliError('failed', `there is no folder ${dir}`, { hint, cause })
    }
    if (code === 'ENOTDIR')
      throw new CliError('failed', `${dir} is not a folder`, { hint: elsewhere, cause })
    if (!['EACCES', 'EPERM', 'EROFS'].includes(code)) throw cause
    throw new CliError('failed', `you may not write to ${dir}`, { hint: elsewhere, cause })
  }
}

/** Continues after short writes, which occur when the disk is nearly full. */
function writeAll(file: number, chunk: Uint8Array, path: string): void {
  for (let at = 0; at < chunk.length;) {
    at += catchDiskFull(path, () => writeSync(file, chunk, at, chunk.length - at))
  }
}

function catchDiskFull<T>(path: string, write: () => T): T {
  try {
    return write()
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException
    if (code !== 'ENOSPC' && code !== 'EDQUOT') throw cause
    throw new CliError('failed', `no space is left for ${path}; the partial file was removed`, {
      hint: 'name a file on another disk',
      cause,
    })
  }
}

async function* chunksOf(response: Response): AsyncGenerator<Uint8Array> {
  try {
    if (response.body !== null) yield* response.body as unknown as AsyncIterable<Uint8Array>
  } catch (cause) {
    throw new CliError('failed', 'the backup was interrupted', {
      hint: "see the server's log for the cause, and run it again",
      cause,
    })
  }
}
