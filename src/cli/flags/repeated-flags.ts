/**
 * The last value of a repeated flag applies, which scripts use to override a default. It is a
 * mistake as often, so it gets a warning.
 */
import type { Command, Option } from 'commander'

type Warn = (text: string) => void

/** Warnings end up in the logs of pipelines, so a value that may be a credential is not quoted. */
const confidentialFlag = /token|key|password|secret|join|eab|data|body|=/
const plainValue = /^[\w./:%-]{1,40}$/

export function warnOfRepeats(command: Command, warn: Warn): void {
  for (const option of command.options) {
    if (option.required) watchValues(command, option, warn)
    else if (option.negate) watchOpposites(command, option, warn)
  }
  for (const child of command.commands) warnOfRepeats(child, warn)
}

function watchValues(command: Command, option: Option, warn: Warn): void {
  const seen = new Map<string, string>()
  command.on(`option:${option.name()}`, (text: string) => {
    for (const [name, value] of assignmentsOf(option, text)) {
      const before = seen.get(name) ?? value
      seen.set(name, value)
      if (before === value) continue
      const isQuoted = plainValue.test(before) && !confidentialFlag.test(option.flags)
      const dropped = isQuoted ? `, and ${before} is ignored` : ''
      warn(`warning: ${name} is given more than once; only the last value applies${dropped}`)
    }
  })
}

/** What one use of a flag overwrites. One whose help says `repeatable` keeps every value or key. */
function assignmentsOf(option: Option, text: string): [name: string, value: string][] {
  const { long = '', flags, description } = option
  if (!/\brepeatable\b/.test(description)) return [[long, text]]
  const byKey = (pair: string): [string, string] => [`${long} ${pair.split('=')[0]}`, pair]
  if (flags.includes('<counts>')) return text.split(',').map(byKey)
  return flags.includes('=') ? [byKey(text)] : []
}

function watchOpposites(command: Command, negative: Option, warn: Warn): void {
  const negativeName = negative.name()
  let last: string | undefined
  for (const name of [negativeName, negativeName.slice('no-'.length)]) {
    command.on(`option:${name}`, () => {
      if (last !== undefined && last !== name)
        warn(`warning: --${last} is ignored, because --${name} follows it`)
      last = name
    })
  }
}
