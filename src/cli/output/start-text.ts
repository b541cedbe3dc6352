/** Words for a start that has failed, or whose service responds with errors. Pure. */
import { plainText } from './terminal-text.ts'

export const runOnceHint =
  'it must stay in the foreground; for an image that is meant to end, set run_once: true'

export function reportOf({ reason, output }: { reason: string; output: string }): string {
  const lines = output === '' ? [] : output.split(/\r?\n/)
  return [reason, ...lines.map(line => `  ${plainText(line.replaceAll('\t', '  '))}`)].join('\n')
}

export function rootWarning(subject: string, status: number): string {
  return (
    `warning: ${subject} responded to GET / with ${status}; see fnd logs, ` +
    'and set --health-path to refuse such a change'
  )
}
