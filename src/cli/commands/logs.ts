import type { Command } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import { findBareFn, requireFn } from '../objects.ts'
import { addExamples, wholeNumber } from '../options.ts'
import { type Host, type Session, withSession } from '../session.ts'
import { plainText } from '../terminal-text.ts'

/** One line that a function printed, as the server sends it. */
export interface LogLine {
  readonly call_id?: string
  readonly fn_id?: string
  /** Id of the node that ran the call. */
  readonly node?: number
  readonly time: string
  readonly stream: string
  readonly text: string
}

interface LogsOptions {
  readonly follow?: boolean
  readonly lines: number
}

export function addLogs(program: Command, host: Host): void {
  const command = program
    .command('logs')
    .description('show the output of a function on all nodes, or of one call')
    .argument('<app/fn|call-id>', 'a function, or the id of a call')
    .option('-f, --follow', 'keep printing new output')
    .option('-n, --lines <count>', 'number of recent lines to show', wholeNumber(0), 100)
    .action(
      withSession(host, async (session, target: string, options: LogsOptions) => {
        const path = await pathFrom(session, target, options)
        const response = await session.client.send(path)
        if (!response.ok) throw await session.client.failure(response)
        const shown = await showAll(session, response)
        if (shown === 0 && callId.test(target)) {
          session.terminal.note('no output is stored for this call')
        }
      }),
    )
  addExamples(command, [
    ['fnd logs -f default/hello', 'follow the output'],
    ['fnd logs -n 20 default/hello', 'the last 20 lines'],
    ['fnd logs 01KAB3D5Y00000000000000012', 'one call, by its Fn-Call-Id header'],
  ])
}

const callId = /^[0-9A-Za-z]{26}$/

async function pathFrom(session: Session, target: string, options: LogsOptions): Promise<string> {
  if (!callId.test(target)) {
    const found = await (target.includes('/') ? requireFn : findBareFn)(session.client, target)
    if (found === undefined) {
      throw new CliError('usage', `"${target}" is neither app/function nor the id of a call`)
    }
    const follow = options.follow === true ? '&follow=1' : ''
    return `/fnd/v1/fns/${found.fn.id}/logs?lines=${options.lines}${follow}`
  }
  if (options.follow === true) {
    throw new CliError('usage', '-f follows a function, not a call', {
      hint: 'write app/function',
    })
  }
  return `/fnd/v1/calls/${target}/log`
}

/** Parses newline-delimited JSON. A line truncated by a closed connection is dropped. */
export async function* jsonLines(response: Response): AsyncGenerator<unknown> {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of response.body ?? []) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n')
    rest = lines.pop() ?? ''
    for (const line of lines) if (line.trim() !== '') yield JSON.parse(line)
  }
  if (rest.trim().endsWith('}')) yield JSON.parse(rest)
}

/** Prints the lines and returns their number. */
async function showAll(session: Session, response: Response): Promise<number> {
  const nodes = (response.headers.get('fnd-nodes') ?? '').split(', ')
  let isAlone = nodes.length === 1 && !response.headers.has('fnd-missing-nodes')
  let count = 0
  for await (const each of jsonLines(response)) {
    const line = each as LogLine
    // A node may join the cluster while the log is being followed.
    isAlone &&= line.node === undefined || nodes.includes(String(line.node))
    await show(session, line, isAlone ? '' : ` node ${line.node}`)
    count += 1
  }
  return count
}

async function show(session: Session, line: LogLine, node: string): Promise<void> {
  if (session.isJson) return session.terminal.line(JSON.stringify(line))
  const call = line.call_id ? ` ${line.call_id}` : ''
  const { terminal, host } = session
  const text = plainText(line.text.replace(/\n$/, ''), terminal.isOutTty && !host.env.NO_COLOR)
  await terminal.write(`${line.time}${node}${call} ${line.stream} ${text}\n`)
}
