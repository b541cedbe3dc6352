/** The help of every command, in its short and its full form. */
import { describe, expect, test } from 'bun:test'
import type { Command } from 'commander'
import { linux } from '../../src/cli/local/linux.ts'
import { makeProgram } from '../../src/cli/program.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { runInProcess } from './in-process.ts'

const program = makeProgram({ argv: ['--all'], env: {}, terminal: new Terminal(), machine: linux })

interface Entry {
  readonly words: string[]
  readonly command: Command
}

function commandsBelow(command: Command, words: string[]): Entry[] {
  const children = command.createHelp().visibleCommands(command)
  return [
    { words, command },
    ...children
      .filter(child => child.name() !== 'help' || command === program)
      .flatMap(child => commandsBelow(child, [...words, child.name()])),
  ]
}

const all = commandsBelow(program, [])

function helpOf(command: Command): string {
  let text = ''
  command.configureOutput({
    writeOut: part => {
      text += part
    },
    getOutHelpWidth: () => 80,
    getOutHasColors: () => false,
  })
  command.outputHelp()
  return text.trimEnd()
}

describe('help', () => {
  for (const { words, command } of all) {
    test(`fnd ${words.join(' ')} has a description and examples`, () => {
      const text = helpOf(command)
      expect(command.description()).not.toBe('')
      expect(text).toContain('Examples:\n  ')
      const part = text.split('Examples:\n')[1]?.split('\n\n')[0]
      for (const example of part?.split('\n') ?? []) {
        expect(example).toMatch(/ {2}# \S/)
      }
    })
  }

  test('every top-level command is listed under a heading', () => {
    const commands = program.createHelp().visibleCommands(program)
    expect(commands.filter(one => one.helpGroup() === '').map(one => one.name())).toEqual([])
  })

  test('the help names the defaults that differ for a web service', async () => {
    const text = (await runInProcess(['help', 'deploy', '--all'])).stdout.replace(/\s+/g, ' ')
    for (const values of ['128, or 512', '30, or 3600', 'off, or on']) {
      expect(text).toContain(`(default: ${values} for a new web service)`)
    }
  })

  test('the short help fits one screen, begins with the daily commands, names all', async () => {
    const { stdout } = await runInProcess(['-h'])
    expect(stdout).toMatch(/^(.{0,80}\n){1,23}$/)
    expect(stdout.match(/(?<=^ {2})[a-z]+/gm)).toEqual(['init', 'dev', 'deploy', 'logs', 'console'])
    const names = program.commands.map(one => one.name())
    const words = stdout.split(/[\s,]+/)
    expect(names.filter(name => !words.includes(name))).toEqual(['token', 'complete'])
  })

  test("a command's help has its common options; a pipe and --all get the others", async () => {
    const short = (await runInProcess(['help', 'fns', 'update'])).stdout
    expect(short).toContain('--memory <size>')
    expect(short).not.toContain('--dialect')
    expect((await runInProcess(['fns', 'update', '--help'])).stdout).toMatch(/--dialect\s+--pull/)
    expect((await runInProcess(['help', 'fns', 'update', '--all'])).stdout).toContain('--dialect <')
  })

  test('every group with a list runs it by itself, and needs no argument', () => {
    const lists = all.filter(({ words }) => words.at(-1) === 'list' && words[0] !== 'token')
    const others = lists.filter(
      ({ command }) =>
        Object(command.parent)._defaultCommandName !== 'list' || command.usage().includes('<'),
    )
    expect(others.map(({ words }) => words)).toEqual([])
  })
})
