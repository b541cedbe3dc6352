/** Reports a mistyped subcommand, which the default `list` would take as its argument. */
import type { Command } from 'commander'
import { CliError } from '../base/cli-error.ts'
import { nearNames } from '../base/near.ts'

/** `synonyms` maps the words of other tools to subcommands. */
export function explainUnknownCommands(
  group: Command,
  synonyms: Readonly<Record<string, string>> = {},
): void {
  const names = group.commands.map(command => command.name())
  const list = group.commands[names.indexOf('list')]
  group.hook('preSubcommand', (_, command) => {
    const isDefault = ![command.name(), ...command.aliases()].includes(group.args[0] ?? '')
    if (command === list) list.allowExcessArguments(isDefault)
  })
  list?.hook('preAction', ({ args: [word = '', ...rest] }) => {
    if (rest.length === 0) return
    const [meant] = Object.hasOwn(synonyms, word) ? [synonyms[word]] : nearNames(word, names)
    const prefix = `fnd ${group.name()}`
    throw new CliError('usage', `unknown command '${word}' for ${prefix}`, {
      hint: meant ? `did you mean ${prefix} ${meant}?` : `its commands: ${names.join(', ')}`,
    })
  })
}
