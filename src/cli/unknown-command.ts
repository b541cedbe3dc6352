/** Reports a mistyped subcommand, which the default `list` would take as its argument. */
import type { Command } from 'commander'
import { CliError } from '../base/cli-error.ts'
import { nearNames } from '../base/near.ts'

/** Words that different groups and other tools use for the same action. */
const synonyms: readonly (readonly string[])[] = [
  ['retry', 'redrive'],
  ['rm', 'delete', 'remove', 'drop', 'unset', 'revoke'],
  ['switch', 'set', 'use'],
  ['get', 'show', 'inspect', 'info'],
  ['add', 'create', 'set'],
]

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
  // Released versions exit with `not-found` in these groups, and with `usage` in all others.
  if (['calls', 'schedules'].includes(group.name())) return error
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
