/**
 * Makes lines plain text for chat services. An app or its visitor can choose a part of a warning,
 * such as a file name, which must not become a mention, a link or a line of its own. Pure.
 */

const zeroWidthSpace = '\u200b'

/** Mattermost has no field that turns these off, so a space of no width follows each match. */
const activeForms = new RegExp(
  [
    /(?<![a-z\d])[@~](?=\w)/, // a mention of people or of a channel
    /@(?=[\w.-]+\.[a-z]{2})/, // a mail address
    /\](?=[([])/, // a Markdown link
    /:(?=\/\/)|(?:mailto|tel):(?=\S)|www\d*(?=\.)/, // a bare URL
  ]
    .map(({ source }) => source)
    .join('|'),
  'gi',
)

const discordLengthMax = 2000
const fence = '```'

function joinLines(lines: readonly string[]): string {
  return lines.map(line => line.replace(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu, ' ')).join('\n')
}

/** For Slack, which takes text in angle brackets for a link or a mention, and for Mattermost. */
export function slackTextOf(lines: readonly string[]): string {
  return joinLines(lines)
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replace(activeForms, `$&${zeroWidthSpace}`)
}

/** Discord interprets nothing in a code block, and refuses a message that is too long. */
export function discordContentOf(lines: readonly string[]): string {
  const block = `${fence}\n${joinLines(lines).replace(/`(?=`)/g, `$&${zeroWidthSpace}`)}`
  const end = `\n${fence}`
  if (block.length + end.length <= discordLengthMax) return (block + end).toWellFormed()
  const cutEnd = `…${end}\nThis message was shortened. See all warnings with: fnd status`
  return block.slice(0, discordLengthMax - cutEnd.length).toWellFormed() + cutEnd
}
