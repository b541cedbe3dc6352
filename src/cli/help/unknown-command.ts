/** Reports a mistyped command, which the default `serve` or `list` would take as its argument. */
import type { Command } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import { nearNames } from '../../base/near.ts'
import { pointerFor } from './foreign-commands.ts'

/** Words that different groups and other tools use for the same action. */
const synonyms: readonly (readonly string[])[] = [
  ['retry', 'redrive'],
  ['rm', 'delete', 'remove', 'drop', 'destroy', 'unset', 'revoke'],
  ['switch', 'set', 'use'],
  ['get', 'show', 'inspect', 'info'],
  ['add', 'create', 'set'],
]

export function unknownCommand(parent: Command, word: string): CliError {
  const hint = parent.parent === null ? pointerFor(word) : undefined
  return new CliError('usage', `unknown command ${word}`, { hint: hint ?? nearHint(parent, word) })
}

function nearHint(parent: Command, word: string): string {
  // Heroku and Dokku write `config:set`.
  const [first, second] = word.split(':')
  const group = second === undefined ? undefined : commandNamed(parent, first)
  if (group !== undefined) {
    const meant = meantIn(group, second ?? '')
    return meant ? `did you mean fnd ${group.name()} ${meant}?` : `see: fnd help ${group.name()}`
  }
  const near = nearNames(word, namesIn(parent))
  return near.length > 0 ? `did you mean ${near.join(' or ')}?` : 'see: fnd --help'
}

/** Runs before the line is parsed, because `serve` would first complain of its flags. */
export function checkFirstWord(program: Command, [word = '', ...rest]: readonly string[]): void {
  const asksForHelp = rest.some(one => ['-h', '--help', '-V', '--version'].includes(one))
  if (!/^[a-z]/.test(word) || commandNamed(program, word)) return
  if (!asksForHelp || pointerFor(word)) throw unknownCommand(program, word)
}

export function explainUnknownCommands(group: Command): void {
  const list = commandNamed(group, 'list')
  if (list === undefined) return
  const check = (words: readonly string[]) => {
    if (words.length > list.registeredArguments.length) throw unknownIn(group, words[0] ?? '')
  }
  group.hook('preSubcommand', ({ args }, command) => {
    if (command !== list || commandNamed(group, args[0])) return
    // The flags of the command that was meant would be refused before the action.
    const flagAt = args.findIndex(word => word.startsWith('-'))
    if (flagAt >= 0) check(args.slice(0, flagAt))
    list.allowExcessArguments().hook('preAction', () => check(list.args))
  })
}

/** In `fnd fns lst`, the word may name an app. Only if that fails is it an unknown command. */
export function explainUnknownArgument(program: Command, error: unknown): unknown {
  if (!(error instanceof CliError) || !['not-found', 'usage'].includes(error.reason)) return error
  const group = commandNamed(program, program.args[0])
  const word = group && commandNamed(group, 'list')?.args[0]
  if (!group || word === undefined || commandNamed(group, group.args[0])) return error
  const unknown = unknownIn(group, word)
  if (error.message === unknown.message) return error
  if (meantIn(group, word) !== undefined && error.message.includes(word)) {
    return new CliError('usage', `${unknown.message}, and ${error.message}`, {
      hint: hintFor(group, word),
    })
  }
  // `app/fn` is no mistyped command.
  if (word.includes('/')) return error
  return new CliError('usage', error.message, {
    hint: error.hint ?? `see: fnd help ${group.name()}`,
  })
}

function commandNamed(parent: Command, word = ''): Command | undefined {
  return parent.commands.find(one => [one.name(), ...one.aliases()].includes(word))
}

function namesIn(group: Command): string[] {
  return group.commands.map(command => command.name())
}

function meantIn(group: Command, word: string): string | undefined {
  const names = namesIn(group)
  if (names.includes(word)) return word
  const alike = synonyms.filter(words => words.includes(word)).flat()
  return alike.find(name => names.includes(name)) ?? nearNames(word, names)[0]
}

function hintFor(group: Command, word: string): string {
  const meant = meantIn(group, word)
  return meant
    ? `did you mean fnd ${group.name()} ${meant}?`
    : `its commands: ${namesIn(group).join(', ')}`
}

function unknownIn(group: Command, word: string): CliError {
  return new CliError('usage', `unknown command '${word}' for fnd ${group.name()}`, {
    hint: hintFor(group, word),
  })
}
