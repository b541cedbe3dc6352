import { readFile } from 'node:fs/promises'
import pino from 'pino'
import { digest, next, sample } from './support/observe.js'
import { temporaryDir } from './support/streams.js'

const plain = { base: undefined, timestamp: false }

function linesOf(options, log) {
  const lines = []
  log(pino({ ...plain, ...options }, { write: line => lines.push(JSON.parse(line)) }))
  return lines
}

async function countAfterClose(open) {
  const path = `${await temporaryDir()}/log`
  const destination = open(path)
  const logger = pino(plain, destination)
  await next(destination, 'ready')
  for (let index = 0; index < 5000; index++) logger.info({ index }, 'Grüße')
  destination.end()
  await next(destination, 'close')
  return digest(await readFile(path))
}

export default sample({
  redaction: () =>
    linesOf({ redact: ['*.password'] }, logger => logger.info({ user: { password: 'a', id: 1n } })),
  errorFields() {
    const error = Object.assign(new Error('outer', { cause: new Error('inner') }), { code: 'E1' })
    const [{ err }] = linesOf({}, logger => logger.error(error))
    return [Object.keys(err), err.message]
  },
  bufferedFile: () =>
    countAfterClose(dest => pino.destination({ dest, sync: false, minLength: 4096 })),
  transportThread: () =>
    countAfterClose(destination =>
      pino.transport({ target: 'pino/file', options: { destination } }),
    ),
})
