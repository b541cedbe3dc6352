/** The pure parts of `fnd service`. test/system runs the command under systemd. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { linux } from '../../src/cli/local/linux.ts'
import { makeProgram } from '../../src/cli/program.ts'
import {
  settingsOfArgs,
  settingsOfEnv,
  variableOf,
  withAbsolutePaths,
} from '../../src/cli/service/settings.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { parseSettings, withSettings } from '../../src/config/service.ts'
import { seeded } from '../seed.ts'

const program = makeProgram({ argv: [], env: {}, terminal: new Terminal(), machine: linux })
const options = program.commands.find(command => command.name() === 'serve')?.options ?? []

test('the help of every option of serve names the variable that saves it', () => {
  const unnamed = options.filter(option => variableOf(option) === undefined)
  expect(unnamed.map(option => option.flags)).toEqual([])
  expect(settingsOfArgs(['serve', '--no-auth', '--tls-cert=a', '--acme', ''], options)).toEqual({
    FND_NO_AUTH: '1',
    FND_TLS_CERT_FILE: 'a',
    FND_ACME: '',
  })
})

test("the command line's own variables are not saved", () => {
  const env = { FND_TOKEN: 'a', FND_URL: 'b', FND_CA_FILE: 'c', HOME: '/', FND_VOTERS: '3' }
  expect(settingsOfEnv(env)).toEqual({ FND_VOTERS: '3' })
})

test('an empty variable is saved, which turns its setting off', () => {
  expect(settingsOfEnv({ FND_CORS_ORIGINS: '', FND_NAME: undefined })).toEqual({
    FND_CORS_ORIGINS: '',
  })
})

test('paths become absolute, also in lists and commands', () => {
  const given = { FND_TLS_CERT_FILE: 'a, /b', FND_X_COMMAND: 'sh ./move a/b', FND_NAME: 'n' }
  expect(withAbsolutePaths(given, '/in')).toEqual({
    FND_TLS_CERT_FILE: '/in/a,/b',
    FND_X_COMMAND: 'sh /in/move a/b',
    FND_NAME: 'n',
  })
})

test('a settings file is read as systemd reads it', () => {
  const text = ['# A=0', '; A=0', ' A = 1 # x \r', "B='\\\nC=2'", 'D="\\"\\n"', 'E=a\\\nb', 'junk']
  expect(parseSettings(text.join('\n'))).toEqual({ A: '1 # x', B: '\\\nC=2', D: '"\\n', E: 'ab' })
})

test('an edit keeps other lines, and disables the other form of a changed variable', () => {
  const text = '# mine\nA=1\nB = "2"\nC_FILE=/c\nD=4'
  expect(withSettings(text, { A: 'x y', B: '2', C: '', D_FILE: '/d' })).toBe(
    '# mine\nA="x y"\nB = "2"\n# C_FILE=/c\n# D=4\nC=\nD_FILE=/d\n',
  )
})

test('any value is read back as it was written', async () => {
  const value = fc.string({ unit: fc.constantFrom(...'a "\'\\$`#\n=&') })
  await fc.assert(
    fc.property(value, value, (A, B) => {
      const text = withSettings(withSettings('', { A: B, B }), { A })
      expect(parseSettings(text)).toEqual({ A, B })
    }),
    seeded(100),
  )
})
