import { CliError } from '../../../base/cli-error.ts'
import { isTrouble } from '../../../model/services/state.ts'
import type { QueryOf } from '../../../wire/client.ts'
import type { WireTop } from '../../../wire/history.ts'
import type { WireService, WireServiceUsage } from '../../../wire/services.ts'
import type { FndClient } from '../../client.ts'
import { wholeNumber } from '../../flags/options.ts'
import { requireApp } from '../../objects.ts'
import { listServices } from '../../outcome/service-states.ts'
import { troubleLines } from '../../output/service-text.ts'
import { plainText } from '../../output/terminal-text.ts'
import type { CliCommand, Session } from '../../session.ts'
import { exceptionLines, topText, usageLines } from './text.ts'

interface TopOptions {
  readonly window: string
  readonly limit: number
  readonly once?: boolean
}

/** A service that is down has no errors to rank until somebody visits it. */
type Top = WireTop & {
  readonly services_down: readonly WireService[]
  readonly service_usage: readonly WireServiceUsage[]
}

const redrawMs = 2000

export function addTop(program: CliCommand): void {
  program
    .command('top')
    .description("show calls, errors, latency, queues and services' memory and CPU live")
    .argument('[app]', 'app name')
    .option('--window <duration>', 'period to cover, from 1m to 24h', '5m')
    .option('-n, --limit <count>', 'number of rows to show', wholeNumber(1), 50)
    .option('--once', 'print once, as when the output is not a terminal')
    .example('fnd top', 'what is failing right now?')
    .example('fnd top shop --window 1h', 'one app, over the last hour')
    .example('fnd top --json -n 1', 'the worst one, for a script')
    .run(async (session, name: string | undefined, options: TopOptions) => {
      const { client, terminal, host, isJson } = session
      const app_id = name === undefined ? undefined : (await requireApp(client, name)).id
      const query = { window: options.window, limit: options.limit, app_id }
      const read = () => fetchTop(client, query)
      const top = await read()
      const isLive = terminal.isOutTty && !isJson && !options.once && host.env.TERM !== 'dumb'
      if (isLive) await redraw(session, top, read, options.window)
      else await session.print(top, () => textOf(top, options.window))
    })
}

function textOf(top: Top, window: string): string {
  return [
    ...troubleLines(top.services_down),
    topText(top, window),
    ...usageLines(top.service_usage),
  ].join('\n')
}

async function fetchTop(client: FndClient, query: QueryOf<'GET /fnd/v1/top'>): Promise<Top> {
  const ofApp = { app_id: query.app_id, consistency: 'local' }
  const [top, usage] = await Promise.all([
    client.request('GET /fnd/v1/top', { query }),
    client.request('GET /fnd/v1/service-usage', { query: ofApp }),
  ])
  const down = (await listServices(client)).filter(isTrouble)
  return {
    ...top,
    missing_nodes: [...new Set([...top.missing_nodes, ...usage.missing_nodes])],
    service_usage: usage.items.slice(0, Number(query.limit)),
    services_down: down.filter(one => !query.app_id || one.app_id === query.app_id),
  }
}

/** Runs until it is interrupted. It outlasts a restart of the server. */
async function redraw(
  { terminal }: Session,
  first: Top,
  read: () => Promise<Top>,
  window: string,
): Promise<never> {
  for (let top = first, warning = ''; ;) {
    const missing = top.missing_nodes.join(', ')
    const time = new Date(top.until).toLocaleTimeString()
    const status = warning || (missing && `incomplete: no response from node ${missing}`)
    // The heading, the status, the table's heading and its last line, and the cursor's line.
    const otherLines = 5 + exceptionLines(top.items).length + troubleLines(top.services_down).length
    const room = (process.stdout.rows || 24) - otherLines
    // The services get what the calls leave, or else half of the screen.
    const usageRoom = Math.max(room - top.items.length, room >> 1) - 2
    const service_usage = top.service_usage.slice(0, Math.max(0, usageRoom))
    const items = top.items.slice(0, Math.max(1, room - usageLines(service_usage).length))
    const table = textOf({ ...top, items, service_usage }, window)
    const lines = plainText(`last ${window} at ${time}; Ctrl-C quits\n${status}\n${table}`)
    // Lines are cut instead of wrapped, and overwritten instead of cleared, which would flicker.
    const frame = lines.split('\n').map(line => `\u001b[K${line}\n`)
    await terminal.write(`\u001b[H\u001b[?7l${frame.join('')}\u001b[?7h\u001b[J`)
    await Bun.sleep(redrawMs)
    try {
      top = await read()
      warning = ''
    } catch (error) {
      const isFinal = !(error instanceof CliError) || /unauthorized|not-found/.test(error.reason)
      if (isFinal) throw error
      warning = `not updated: ${error.message}`
    }
  }
}
