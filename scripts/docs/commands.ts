import type { Command, Option } from 'commander'
import { exitCodesHelp } from '../../src/base/cli-error.ts'
import { examplesText } from '../../src/cli/help/text.ts'
import { linux } from '../../src/cli/local/linux.ts'
import { makeProgram } from '../../src/cli/program.ts'
import { CliCommand } from '../../src/cli/session.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { type Cells, code, codes, paragraph, type Regions, sentences, table } from './markdown.ts'

const program = makeProgram({ argv: [], env: {}, terminal: new Terminal(), machine: linux })
const help = program.createHelp()
const commands = descendantsOf(program)
const deploy = commands.filter(command => titleOf(command) === 'fnd deploy')
const settings = deploy.flatMap(optionsOf).filter(isSetting)
const settingsLink = '[Flags for settings](#flags-for-settings)'

export function renderCommands(): Regions {
  const groups = Map.groupBy(childrenOf(program), command => command.helpGroup())
  const index = Array.from(groups, ([heading, group]) => ({
    subject: heading.replace(/:$/, ''),
    commands: group.map(command => linkTo(command, command.name())).join(', '),
  }))
  return {
    index: table(index),
    program: blocks(
      table(help.visibleOptions(program).map(cellsOf)),
      textBlock(`${examplesOf(program)}\n${exitCodesHelp}`),
    ),
    commands: blocks(...commands.map(sectionOf)),
    settings: blocks(
      paragraph(
        `They apply to ${commands
          .filter(hasSettings)
          .map(one => linkTo(one))
          .join(', ')}.`,
      ),
      table(settings.map(cellsOf)),
    ),
  }
}

function sectionOf(command: Command): string {
  const heading = `${command.parent === program ? '##' : '###'} ${titleOf(command)}`
  const options = optionsOf(command).filter(option => !isSetting(option))
  const byPlace = Map.groupBy(options, placeOf)
  const own = byPlace.get(linkTo(command)) ?? []
  const sharedRows = [...byPlace]
    .filter(([, same]) => same !== own)
    .map(([place, same]) => rowOf(codes(same.map(nameOf)), `see ${place}`))
  if (hasSettings(command)) sharedRows.push(rowOf('all settings', `see ${settingsLink}`))
  const argumentRows = help
    .visibleArguments(command)
    .map(argument => rowOf(code(argument.name()), help.argumentDescription(argument)))
  const examples = examplesOf(command).replace('Examples:\n', '').replace(/^ +/gm, '')
  return blocks(
    heading,
    paragraph(sentences(command.description())),
    textBlock(`Usage: ${help.commandUsage(command)}${examples}`),
    table([...argumentRows, ...own.map(cellsOf), ...sharedRows]),
  )
}

/** Links to the description of a flag: with the settings, `fnd deploy`, or its first command. */
function placeOf(option: Option): string {
  const isSame = (other: Option) =>
    other.flags === option.flags && help.optionDescription(other) === help.optionDescription(option)
  if (settings.some(isSame)) return settingsLink
  return linkTo([...deploy, ...commands].find(one => optionsOf(one).some(isSame)) ?? program)
}

function cellsOf(option: Option): Cells {
  return rowOf(code(option.flags), help.optionDescription(option))
}

function rowOf(term: string, meaning: string): Cells {
  return { 'argument or flag': term, meaning }
}

function optionsOf(command: Command): Option[] {
  return command.options.filter(option => !option.hidden)
}

function nameOf(option: Option): string {
  return option.long ?? option.flags
}

function isSetting(option: Option): boolean {
  return /settings/i.test(option.helpGroupHeading ?? '')
}

function hasSettings(command: Command): boolean {
  return command.options.some(isSetting)
}

/** Leaves out the `help` that Commander adds to each group. */
function childrenOf(command: Command): Command[] {
  return help.visibleCommands(command).filter(child => command.commands.includes(child))
}

function descendantsOf(command: Command): Command[] {
  return childrenOf(command).flatMap(child => [child, ...descendantsOf(child)])
}

function examplesOf(command: Command): string {
  return command instanceof CliCommand ? examplesText(command.examples) : ''
}

function titleOf(command: Command): string {
  return command.parent ? `${titleOf(command.parent)} ${command.name()}` : command.name()
}

function linkTo(command: Command, text = titleOf(command)): string {
  return `[${code(text)}](#${titleOf(command).replaceAll(' ', '-')})`
}

function textBlock(text: string): string {
  return `\`\`\`text\n${text.trim()}\n\`\`\``
}

function blocks(...texts: readonly string[]): string {
  return texts.filter(Boolean).join('\n\n')
}
