/** Prints the output of all functions of a node, each line after its function's name. */
import { CliError } from '../../base/cli-error.ts'
import type { WireLogLine } from '../../wire/logs.ts'
import { plainText } from '../output/terminal-text.ts'
import type { Session } from '../session.ts'

export interface MergedLogsOptions {
  /** Older lines are from an earlier run. */
  readonly since: Date
  /** The app whose name is left out. */
  readonly onlyApp: () => string | undefined
  readonly signal: AbortSignal
}

export async function printMergedLogs(session: Session, options: MergedLogsOptions): Promise<void> {
  const { client, terminal, host } = session
  const { since, onlyApp, signal } = options
  let width = 0
  const textOf = ({ app, fn, text }: WireLogLine) => {
    const name = !fn ? 'fnd' : app === onlyApp() ? fn : `${app}/${fn}`
    width = Math.max(width, name.length)
    const plain = plainText(text.replace(/\n$/, ''), terminal.isOutTty && !host.env.NO_COLOR)
    return `${name.padEnd(width)} | ${plain}\n`
  }
  try {
    const response = await client.open('GET /fnd/v1/logs', {
      query: { follow: 1, since: since.toISOString() },
      signal,
    })
    if (!response.ok) throw await client.failure(response)
    for await (const line of response.lines()) {
      if (session.isJson) await terminal.line(JSON.stringify(line))
      else await terminal.write(textOf(line))
    }
  } catch (error) {
    // Any other error means that the node or the terminal is gone.
    if (!(error instanceof CliError) || error.reason !== 'failed') return
    terminal.note(`warning: the output of apps is not shown: ${error.message}`)
  }
}
