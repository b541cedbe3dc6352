/**
 * Checks that cli.md matches what `fnd help --all` prints for every command. FND_UPDATE_DOCS=1
 * regenerates it.
 */
import { describe, expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import { linux } from '../../src/cli/local/linux.ts'
import { makeProgram } from '../../src/cli/program.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { runCli } from './run-cli.ts'

const page = join(import.meta.dir, '..', '..', 'docs', 'reference', 'cli.md')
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

/** The page lists these options once, under `fnd` itself. */
function withoutCommonOptions(help: string): string {
  return help
    .replace(/^Global Options:\n(?: .*\n)+\n/m, '')
    .replace(/^ {2}-h, --help .*\n/m, '')
    .replace(/^Options:\n\n/m, '')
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

  test('docs/reference/cli.md matches the help texts', () => {
    const sections = all.map(({ words, command }) => {
      const title = ['fnd', ...words].join(' ')
      const help = command === program ? helpOf(command) : withoutCommonOptions(helpOf(command))
      return `## ${title}\n\n\`\`\`text\n${help}\n\`\`\`\n`
    })
    const head =
      '# The command line\n\n' +
      'This page is generated from `fnd help <command> --all`. The global options of\n' +
      '[`fnd`](#fnd) are not repeated for each command. See also\n' +
      '[function-settings.md](function-settings.md) and [configuration.md](configuration.md).\n\n' +
      '`fnd help`, `-h` and `--help` show the common commands and options. In a pipe, `--help`\n' +
      'also names all others, for `grep`. A group such as `fnd apps` runs its `list` by itself.\n'
    const text = [head, ...sections].join('\n')
    if (process.env.FND_UPDATE_DOCS === '1') writeFileSync(page, text)
    expect(readFileSync(page, 'utf8')).toBe(text)
  })

  test('--help prints to standard output and exits with 0', async () => {
    const result = await runCli(['deploy', '--help'])
    expect(result).toMatchObject({ exitCode: 0, stderr: '' })
    expect(result.stdout).toContain('Usage: fnd deploy [options] [file-or-dir]')
  })

  test('the short help fits one screen, begins with the daily commands, names all', async () => {
    const { stdout } = await runCli(['-h'])
    expect(stdout).toMatch(/^(.{0,80}\n){1,23}$/)
    expect(stdout.match(/(?<=^ {2})[a-z]+/gm)).toEqual(['init', 'dev', 'deploy', 'logs', 'console'])
    const names = program.commands.map(one => one.name())
    const words = stdout.split(/[\s,]+/)
    expect(names.filter(name => !words.includes(name))).toEqual(['token', 'complete'])
  })

  test("a command's help has its common options; a pipe and --all get the others", async () => {
    const short = (await runCli(['help', 'fns', 'update'])).stdout
    expect(short).toContain('--memory <size>')
    expect(short).not.toContain('--dialect')
    expect((await runCli(['fns', 'update', '--help'])).stdout).toMatch(/--dialect\s+--pull/)
    expect((await runCli(['help', 'fns', 'update', '--all'])).stdout).toContain('--dialect <')
  })

  test('every group with a list runs it by itself, and needs no argument', () => {
    const lists = all.filter(({ words }) => words.at(-1) === 'list' && words[0] !== 'token')
    const others = lists.filter(
      ({ command }) =>
        Object(command.parent)._defaultCommandName !== 'list' || command.usage().includes('<'),
    )
    expect(others.map(({ words }) => words)).toEqual([])
  })

  test('--version prints version and commit', async () => {
    const result = await runCli(['--version'])
    expect(result).toMatchObject({ exitCode: 0, stderr: '' })
    expect(result.stdout).toMatch(/^fnd \d+\.\d+\.\d+ \(\S+\)\n$/)
  })
})
