/** Words the warning about a first start that failed during a deploy. Pure. */
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { FirstFailure } from '../../uptime/first-failures.ts'

/** Some clients get the notices in a header, whose size proxies limit. */
const outputCharsMax = 1200

export function firstFailureNotice(
  path: string,
  { reason, output }: FirstFailure,
  hasVolume: boolean,
): Notice {
  const end = output.length > outputCharsMax ? `…${output.slice(-outputCharsMax)}` : output
  const lines = [
    `warning: the first start of ${path} failed, and fnd started it again: ${reason}`,
    ...(end.match(/[^\r\n]+/g) ?? []).map(line => `  ${line.replace(/\p{Cc}/gu, ' ')}`),
  ]
  if (hasVolume)
    lines.push(
      `if that start was setting up the volume of ${path}, check the data: ` +
        'a database does not repeat its init scripts',
    )
  return notice('first-start-failed', lines.join('\n'))
}
