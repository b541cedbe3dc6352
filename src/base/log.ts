import pino, { type Logger } from 'pino'

export type { Logger } from 'pino'

/**
 * Creates the logger, which writes to stderr: JSON lines, or readable text on a terminal. Writes
 * are synchronous, so that the last line before a crash is not lost.
 */
export async function makeLogger(options: {
  readonly level: string
  readonly format: 'json' | 'pretty' | 'auto'
}): Promise<Logger> {
  const isPretty =
    options.format === 'pretty' || (options.format === 'auto' && process.stderr.isTTY === true)
  const stream = isPretty ? await prettyStream() : pino.destination({ dest: 2, sync: true })
  return pino({ level: options.level, base: null }, stream)
}

/** Imported lazily, so that servers that log JSON start faster. */
async function prettyStream() {
  const { default: pretty } = await import('pino-pretty')
  return pretty({
    colorize: process.stderr.isTTY === true,
    sync: true,
    destination: 2,
    ignore: 'pid,hostname',
  })
}
