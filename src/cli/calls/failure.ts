/** Says why a call failed. */
import { CliError } from '../../base/cli-error.ts'
import { explainCallError } from '../../base/format.ts'
import type { WireCall } from '../../wire/calls.ts'
import type { Session } from '../session.ts'

type Failure = Pick<WireCall['attempts'][number], 'error' | 'exception'>

const errorLinesMax = 30
const lineLengthMax = 1000

export function failureText({ error = '', exception }: Failure = {}): string {
  const text = exception ? [error, exception].filter(Boolean).join(': ') : explainCallError(error)
  // The error of a failed start ends with lines of its output.
  return text.replace(/\s*\n\s*/g, ' ')
}

/** The stack trace is only in the call's log. */
export async function showErrorOutput(session: Session, id: string | null): Promise<void> {
  if (session.isJson || !id) return
  try {
    const response = await session.client.open('GET /fnd/v1/calls/:call_id/log', { call_id: id })
    if (!response.ok) return
    const lines = (await Array.fromAsync(response.lines())).filter(one => one.stream === 'stderr')
    for (const { text } of lines.slice(-errorLinesMax)) session.terminal.note(shortened(text))
  } catch (error) {
    // The call's own failure decides the message and the exit code.
    if (!(error instanceof CliError)) throw error
  }
}

function shortened(line: string): string {
  return line.length > lineLengthMax ? `${line.slice(0, lineLengthMax)}…` : line.replace(/\n$/, '')
}
