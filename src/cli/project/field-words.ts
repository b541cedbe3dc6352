/**
 * Puts advice into the words of a project file. The server, the bundler and the command line all
 * advise with flags, but a flag would apply to every service of a project, and only once. Pure.
 */

import { flagSettings } from '../../model/settings/function-settings.ts'
import { fieldNameOf } from '../../model/settings/setting.ts'

/** The flags whose field has another name, or is no setting. */
const ownFields: Readonly<Record<string, string>> = {
  volume: 'volumes',
  entrypoint: 'service_entrypoint',
  entry: 'code',
  'share-host': 'share_host',
  'redirect-www': 'redirect_www',
  ...Object.fromEntries(
    'config start mode exec include exclude override dockerfile target host path'
      .split(' ')
      .map(name => [name, name]),
  ),
}

const fields = new Map([
  ...flagSettings.map((row): [string, string] => [row.name, fieldNameOf(row)]),
  ...Object.entries(ownFields),
])

const listFields = ['volumes', 'tcp', 'publish', 'proxy_protocol', 'include', 'exclude']
const switches = ['private', 'keep_prefix', 'share_host', 'spa', 'always_on', 'async', 'init']

/** Advice has one of these before a flag. In a quoted command, a flag follows other words. */
const lead = [
  'add|and|check|for|has|in|its|leave out|[Ll]ower|needs|of|or|pass|raise|see|set|than|that|use',
  // Tokens have flags of their own.
  '(?<!token )with|without',
  // The next deploy would undo this command.
  'fnd fns update [^ ]+',
].join('|')
/** After a flag, these words continue the sentence. Any other is the flag's value. */
const prose = 'and|cannot|chooses|creates|do|does|for|if|in|is|needs|of|or|selects|sets|to|would'
const value = String.raw`'[^']*'|"[^"]*"|(?!(?:${prose})\b(?![-./])|--)[^\s,;]*[^\s,;.:)]`
const flag = String.raw`--([a-z][a-z-]*[a-z])(?![\w=-])(?: (${value}))?`
const advice = new RegExp(
  String.raw`(?<=^|\s)(?:(${lead}) |(?<=^|[,:;] ))(${flag}(?: --\3 (?:${value}))*)`,
  'g',
)

/** Writes a field of app.yaml as the user's file has it. */
export type FieldWriter = (field: string, value?: string) => string

const writeField: FieldWriter = (field, value) =>
  value === undefined ? field : `${field}: ${value}`

/** `given` are the arguments of the command. A flag among them overrides the file, and so stays. */
export function inFieldWords(
  text: string,
  given: readonly string[] = [],
  write = writeField,
): string {
  return mapAdvice(text, part => rewordLine(part, given, write))
}

/** The parts of messages that quote a command of the user, whose flags are not fnd's. */
const quotedCommand = new RegExp(
  `(${[
    /^(?:release of \S+|running): .*/,
    /mode: web service \(.*/,
    /Procfile: release: .*/,
    /fnd exec \S+ -- .*/,
    /the schedule ".*, because/,
    /its entry point ".*" is skipped/,
    /ignored in the start script: .*(?=; set variables)/,
    /^.* failed with exit code \d+$/,
  ]
    .map(({ source }) => source)
    .join('|')})`,
)

/** Changes only fnd's own words. Indented lines are the output of the user's programs. */
export function mapAdvice(text: string, change: (part: string) => string): string {
  return text.replace(/(?<=^|\n)\S[^\n]*/g, line =>
    line
      .split(quotedCommand)
      .map((part, at) => (at % 2 === 0 ? change(part) : part))
      .join(''),
  )
}

function rewordLine(line: string, given: readonly string[], write: FieldWriter): string {
  return line.replace(advice, (found, before: string | undefined, flags: string, name: string) => {
    const isOff = name.startsWith('no-') && switches.includes(name.slice(3))
    const field = fields.get(isOff ? name.slice(3) : name)
    if (field === undefined || given.some(word => word.split('=')[0] === `--${name}`)) return found
    const values = [...flags.matchAll(new RegExp(flag, 'g'))].flatMap(match => match[2] ?? [])
    const text = isOff ? 'false' : valueText(field, values)
    const written = `${text === undefined && before !== 'its' ? 'the field ' : ''}${write(field, text)}`
    if (before === undefined) return written
    const verb = /^(?:pass|fnd )/.test(before) ? 'set' : before
    return `${verb} ${written}`
  })
}

function valueText(field: string, values: readonly string[]): string | undefined {
  const [first] = values
  if (first === undefined) return switches.includes(field) ? 'true' : undefined
  if (!listFields.includes(field)) return first
  return `[${values.filter(one => one !== "''").join(', ')}]`
}
