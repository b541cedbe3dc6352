import { readFile } from 'node:fs/promises'
import { PassThrough } from 'node:stream'
import winston from 'winston'
import { digest, next, sample } from './support/observe.js'
import { temporaryDir } from './support/streams.js'

const { format, transports } = winston

async function lineOf(log) {
  const stream = new PassThrough()
  const formats = format.combine(format.errors(), format.splat(), format.json())
  log(winston.createLogger({ format: formats, transports: [new transports.Stream({ stream })] }))
  return `${await next(stream, 'data')}`
}

export default sample({
  error: () => lineOf(logger => logger.error(Object.assign(new Error('failed'), { code: 'E1' }))),
  placeholders: () =>
    lineOf(logger => logger.info('%s %d %j %o', 'a', '1', { b: 2 }, new Map([[1, 2]]))),
  async fileIsComplete() {
    const filename = `${await temporaryDir()}/log`
    const file = new transports.File({ filename })
    const logger = winston.createLogger({ transports: [file] })
    await next(file, 'open')
    for (let index = 0; index < 50; index++) logger.info('Grüße', { index })
    await Promise.all([next(file, 'finish'), logger.end()])
    return digest(await readFile(filename))
  },
})
