/** Reads the files of an image through a container that is never started. */
import { posix } from 'node:path'
import { addAbortSignal, type Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { FndError } from '../../../base/errors.ts'
import { readTar, type TarHeader } from '../../../base/streams/tar.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { type UserIds, userIdsOf } from './plan.ts'

const tableBytesMax = 2 ** 20
const tableTimeoutMs = 30_000

export class ImageFiles {
  readonly #engine: Engine
  readonly #containerId: string

  constructor(engine: Engine, containerId: string) {
    this.#engine = engine
    this.#containerId = containerId
  }

  /** Returns a tar stream, which the caller must destroy. Undefined if the image lacks the path. */
  async archiveOf(path: string): Promise<Readable | undefined> {
    try {
      return (await this.#engine.request(docker =>
        docker.getContainer(this.#containerId).getArchive({ path }),
      )) as Readable
    } catch (cause) {
      if (!(cause instanceof DockerError)) throw cause
      if (cause.message.includes('not a directory')) {
        const reason = `${posix.resolve(path)} is a file in the image, and a volume must be a directory`
        const failure = { cause: 'refused', reason, output: '' } as const
        throw new FndError('init-failed', { detail: reason, failure })
      }
      if (cause.statusCode === 404) return undefined
      throw cause
    }
  }

  /** Undefined if the image's /etc/passwd or /etc/group lacks the name. */
  async findIds(user: string): Promise<UserIds | undefined> {
    if (user === '') return { uid: 0, gid: 0 }
    const passwd = await this.#readTable('/etc/passwd')
    const groups = user.includes(':') ? await this.#readTable('/etc/group') : ''
    return userIdsOf(user, passwd, groups)
  }

  async idsOf(user: string): Promise<UserIds> {
    const ids = await this.findIds(user)
    if (ids !== undefined) return ids
    const detail = `the image's USER ${user} is not in its /etc/passwd; use a numeric id`
    throw new FndError('init-failed', { detail })
  }

  /** Undefined if the image lacks the path. */
  ownerOf(path: string): Promise<UserIds | undefined> {
    return this.#readEntry(path, async ({ uid = 0, gid = 0 }) => ({ uid, gid }))
  }

  async #readTable(path: string): Promise<string> {
    const content = await this.#readEntry(path, async ({ type, size = 0 }, entry) =>
      type === 'file' && size <= tableBytesMax ? text(entry) : '',
    )
    return content ?? ''
  }

  async #readEntry<T>(
    path: string,
    read: (header: TarHeader, content: AsyncIterable<Uint8Array>) => Promise<T>,
  ): Promise<T | undefined> {
    const archive = await this.archiveOf(path)
    if (archive === undefined) return undefined
    // An error may follow the entry that has ended the loop.
    archive.on('error', () => undefined)
    addAbortSignal(AbortSignal.timeout(tableTimeoutMs), archive)
    try {
      for await (const { header, content } of readTar(archive)) return await read(header, content)
      return undefined
    } catch (cause) {
      throw new FndError('docker-unavailable', { detail: `cannot read the image's ${path}`, cause })
    } finally {
      archive.destroy()
    }
  }
}
