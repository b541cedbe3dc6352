import type { Command } from 'commander'
import type { CliCommand } from '../session.ts'
import { unknownCommand } from './unknown-command.ts'

export function addHelp(program: CliCommand): void {
  program
    .command('help')
    .description('show help for a command')
    .argument('[command...]', 'its name, and that of a subcommand')
    .option('--all', 'describe every command or option, not only the common ones')
    .example('fnd help deploy', 'its common options')
    .example('fnd help fns update --all', 'all of its options')
    .action((words: string[]) => words.reduce(subcommandOf, program).outputHelp())
}

function subcommandOf(parent: Command, word: string): Command {
  if (parent.commands.length === 0) return parent
  const found = parent.commands.find(one => [one.name(), ...one.aliases()].includes(word))
  if (found === undefined) throw unknownCommand(parent, word)
  return found
}
