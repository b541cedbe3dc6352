import { PassThrough, Readable, Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { describe, failure, next, sample } from './support/observe.js'
import { failingStream, flood } from './support/streams.js'

const discard = () => new Writable({ write: (_chunk, _encoding, done) => done() })

export default sample({
  async failureDestroysAll() {
    const sink = discard()
    return [await failure(pipeline(failingStream(), sink)), sink.destroyed, sink.writableFinished]
  },
  prematureClose() {
    const source = new PassThrough()
    setImmediate(() => source.destroy())
    return failure(pipeline(source, discard()))
  },
  signal: () =>
    failure(pipeline(new PassThrough(), discard(), { signal: AbortSignal.timeout(20) })),
  writeAfterEnd: async () => describe(await next(discard().end().end('late'), 'error')),
  failureThroughWebStream: () => failure(text(Readable.fromWeb(Readable.toWeb(failingStream())))),
  failureInResponse: () => failure(new Response(Readable.toWeb(failingStream())).text()),
  webBackPressure() {
    const { stream, outcome } = flood()
    const stuck = new WritableStream({ write: () => new Promise(() => {}) })
    stream.pipe(Writable.fromWeb(stuck))
    return outcome()
  },
  splitCharacter() {
    const pieces = [...Buffer.from('ä😀')].map(byte => Buffer.of(byte))
    return text(Readable.toWeb(Readable.from(pieces)).pipeThrough(new TextDecoderStream()))
  },
  async changedChunk() {
    const bytes = Buffer.from('before')
    const response = new Response(bytes)
    bytes.fill('x')
    return response.text()
  },
})
