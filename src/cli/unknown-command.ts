/** Reports a mistyped subcommand, which the default `list` would take as its argument. */
import type { Command } from 'commander'
import { CliError } from '../base/cli-error.ts'
import { nearNames } from '../base/near.ts'

/** Words that different groups and other tools use for the same action. */
const synonyms: readonly (readonly string[])[] = [
  ['retry', 'redrive'],
  ['rm', 'delete', 'remove', 'drop', 'unset', 'revoke'],
  ['switch', 'set', 'use'],
  ['add', 'create', 'set'],
]

export function explainUnknownCommands(group: Command): void {
  const list = group.commands.find(command => command.name() === 'list')
  if (list === undefined) return
  const check = (words: readonly string[]) => {
    if (words.length > list.registeredArguments.length) throw unknownIn(group, words[0] ?? '')
  }
  group.hook('preSubcommand', ({ args }, command) => {
    if (command !== list || ['list', ...list.aliases()].includes(args[0] ?? '')) return
    // The flags of the command that was meant would be refused before the action.
    const flagAt = args.findIndex(word => word.startsWith('-'))
    if (flagAt >= 0) check(args.slice(0, flagAt))
    list.allowExcessArguments().hook('preAction', () => check(list.args))
  })
}

function unknownIn(group: Command, word: string): CliError {
  const names = group.commands.map(command => command.name())
  const alike = synonyms.filter(words => words.includes(word)).flat()
  const meant = alike.find(name => names.includes(name)) ?? nearNames(word, names)[0]
  const prefix = `fnd ${group.name()}`
  return new CliError('usage', `unknown command '${word}' for ${prefix}`, {
    hint: meant ? `did you mean ${prefix} ${meant}?` : `its commands: ${names.join(', ')}`,
  })
}
