import { expect, test } from 'bun:test'
import { Command } from 'commander'
import { warnOfRepeats } from '../../../src/cli/flags/repeated-flags.ts'

const repeated = 'is given more than once; only the last value applies'

test.each([
  ['--app a --app b', [`--app ${repeated}, and a is ignored`]],
  ['--token a --token b', [`--token ${repeated}`]],
  ['--config A=1 --config B=1 --config A=2', [`--config A ${repeated}`]],
  ['--processes a=1,b=1 --processes b=2', [`--processes b ${repeated}`]],
  ['--host a --no-host', ['--host is ignored, because --no-host follows it']],
  ['--app a --app a --host a --host b', []],
])('the warnings of %s', (line, expected) => {
  const program = new Command().option('--token <token>')
  program
    .command('deploy')
    .option('--app <app>')
    .option('--config <KEY=VALUE>', 'repeatable')
    .option('--processes <counts>', 'repeatable')
    .option('--host <name>', 'repeatable')
    .option('--no-host')
  const warnings: string[] = []
  warnOfRepeats(program, text => warnings.push(text))
  program.parse(['deploy', ...line.split(' ')], { from: 'user' })
  expect(warnings).toEqual(expected.map(text => `warning: ${text}`))
})
