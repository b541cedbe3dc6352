/** Sources and measurements for the samples about streams. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { defer } from './observe.js'

const chunk = Buffer.alloc(2 ** 16, 'x')
/** This is 128 MiB, which is far more than the buffers of a socket hold. */
const chunksMax = 2048

/**
 * Returns a large stream for a consumer that does not read. `outcome` waits until the stream has
 * come to rest, and says whether back pressure has stopped it.
 */
export function flood() {
  let produced = 0
  const stream = new Readable({
    read() {
      produced += 1
      this.push(produced > chunksMax ? null : chunk)
    },
  })
  defer(() => stream.on('error', () => {}).destroy())
  async function outcome() {
    for (let quietRounds = 0; quietRounds < 20;) {
      const before = produced
      await sleep(25)
      quietRounds = produced > 0 && produced === before ? quietRounds + 1 : 0
    }
    return produced > chunksMax / 2 ? { unexpected: 'no back pressure' } : 'held back'
  }
  return { stream, outcome }
}

/** Returns a stream that fails after its first chunk. */
export function failingStream() {
  return Readable.from(
    (async function* () {
      yield Buffer.from('the beginning')
      await sleep(50)
      throw Object.assign(new Error('the source failed'), { code: 'ESOURCE' })
    })(),
  )
}

export async function temporaryDir() {
  const dir = await mkdtemp(join(tmpdir(), 'sample-'))
  defer(() => rm(dir, { recursive: true, force: true }))
  return dir
}
