/** Formats the help. Its short form has what most people need, and points to the rest. Pure. */
import type { Command, Help, Option } from 'commander'

/** `searchable` is for `--help` in a pipe, where grep and scripts must find every name. */
export type HelpForm = 'short' | 'searchable' | 'full'

export interface Example {
  readonly line: string
  readonly comment: string
}

const shortExamplesMax = 2

export function helpFormOf(argv: readonly string[], isTerminal: boolean): HelpForm {
  if (argv.includes('--all')) return 'full'
  return argv.includes('--help') && !isTerminal ? 'searchable' : 'short'
}

/** Describes the commands of the first group, and names the others. It fits 24 lines. */
export function programSummary(program: Command, help: Help, commands: readonly Command[]): string {
  const groups = Map.groupBy(commands, one => one.helpGroup())
  const [[heading, first] = ['', []], ...others] = groups
  return [
    `Usage: ${help.commandUsage(program)}`,
    program.description(),
    '',
    heading,
    ...table(
      help,
      first.map(one => [one.name(), one.summary() || one.description()]),
    ),
    '',
    'More commands:',
    ...table(
      help,
      others.map(([name, group]) => [name, group.map(one => one.name()).join(', ')]),
    ),
    '',
    'One command: fnd help <command>. All, with global options: fnd help --all',
    '',
  ].join('\n')
}

/** All commands, and then the global options, which Commander would put first. */
export function programListing(program: Command, help: Help): string {
  const rows = help
    .visibleOptions(program)
    .map(one => [one.flags, help.optionDescription(one)] as const)
  help.visibleOptions = () => []
  return [help.formatHelp(program, help), 'Options:', ...table(help, rows), ''].join('\n')
}

/** The help of a command with only its `common` options, given by their long flags. */
export function commandSummary(
  command: Command,
  help: Help,
  {
    common,
    examples,
  }: { readonly common: readonly string[]; readonly examples: readonly Example[] },
  form: HelpForm,
): string {
  const all = help.visibleOptions(command)
  const isCommon = ({ long = '' }: Option) => common.includes(long)
  help.visibleOptions = () => []
  help.showGlobalOptions = false
  const rows = all.filter(isCommon).map(one => [one.flags, help.optionDescription(one)] as const)
  const others = all.filter(one => !isCommon(one)).flatMap(({ short, long }) => [short, long])
  const names = help.boxWrap(others.filter(Boolean).join(' '), (help.helpWidth ?? 80) - 2)
  return [
    help.formatHelp(command, help),
    'Common options:',
    ...table(help, rows),
    ...(form === 'searchable' ? ['', 'Other options:', names.replace(/^/gm, '  ')] : []),
    examplesText(examples.slice(0, shortExamplesMax)),
    `All options and examples: fnd help ${wordsOf(command).join(' ')} --all`,
    '',
  ].join('\n')
}

export function examplesText(examples: readonly Example[]): string {
  if (examples.length === 0) return ''
  const width = Math.max(...examples.map(({ line }) => line.length))
  const lines = examples.map(({ line, comment }) => `  ${line.padEnd(width)}  # ${comment}`)
  return `\nExamples:\n${lines.join('\n')}\n`
}

function table(help: Help, rows: readonly (readonly [string, string])[]): string[] {
  const width = Math.max(...rows.map(([term]) => term.length))
  return rows.map(([term, text]) => help.formatItem(term, width, text, help))
}

/** The words that follow `fnd` to name a command. */
function wordsOf(command: Command): string[] {
  return command.parent ? [...wordsOf(command.parent), command.name()] : []
}
