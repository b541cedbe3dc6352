/** The rules for macOS and Windows, where the tests cannot run. */
import { expect, test } from 'bun:test'
import { defaultReason, ignoreRules } from '../../src/bundler/directory/rules.ts'
import {
  checkLocalName,
  commonRoot,
  isBelow,
  isExecutableFile,
  isMiscased,
  isWithin,
  modeOnServer,
  programLaunch,
  relativePath,
  shellLaunch,
  shimTarget,
  slashed,
} from '../../src/bundler/platform.ts'
import { userDir } from '../../src/config/client/user-dirs.ts'

test('paths and link targets in a bundle have forward slashes', () => {
  expect(relativePath('C:\\shop', 'c:\\shop\\lib\\a.ts', 'win32')).toBe('lib/a.ts')
  expect(relativePath('C:\\a\\node_modules', 'C:\\a\\packages\\b', 'win32')).toBe('../packages/b')
  expect(relativePath('/Users/a', '/Users/a/lib/a.ts', 'darwin')).toBe('lib/a.ts')
  expect(slashed('a\\b', 'darwin')).toBe('a\\b')
})

test('containment knows drive letters, shares and roots', () => {
  expect(isWithin('c:\\Shop\\a', 'C:\\shop', 'win32')).toBe(true)
  expect(isWithin('C:\\shop2', 'C:\\shop', 'win32')).toBe(false)
  expect(isBelow('C:\\shop', 'C:\\', 'win32')).toBe(true)
  expect(isBelow('C:\\shop', 'c:\\shop', 'win32')).toBe(false)
  expect(isWithin('/Shop/a', '/shop', 'linux')).toBe(false)
  expect(commonRoot(['c:\\a\\lib'], 'C:\\a\\app', 'win32')).toBe('C:\\a')
  expect(commonRoot(['\\\\nas\\s\\b'], '\\\\nas\\s\\a', 'win32')).toBe('\\\\nas\\s\\')
  expect(commonRoot(['/opt/b'], '/Users/a', 'darwin')).toBe('/')
  expect(() => commonRoot(['D:\\lib'], 'C:\\app', 'win32')).toThrow('on another drive')
})

test('an import in the wrong case is found where the file system hides it', () => {
  expect(isMiscased('/a/Util', '/a/util.ts', 'darwin')).toBe(true)
  expect(isMiscased('C:\\a\\Lib', 'C:\\a\\lib\\index.js', 'win32')).toBe(true)
  expect(isMiscased('c:\\a\\util.js', 'C:\\a\\util.ts', 'win32')).toBe(false)
  expect(isMiscased('/a/Link/x', '/b/real/X.js', 'darwin')).toBe(false)
  expect(isMiscased('/a/Util', '/a/util.ts', 'linux')).toBe(false)
})

test('ignore rules take CRLF, and follow the file system in letter case', () => {
  const text = '/Private/\r\n*.log\r\n'
  const path = slashed('private\\key.txt', 'win32')
  expect(ignoreRules(text, 'win32').ignores(path)).toBe(true)
  expect(ignoreRules(text, 'darwin').ignores('a/B.LOG')).toBe(true)
  expect(ignoreRules(text, 'linux').ignores(path)).toBe(false)
  expect(ignoreRules(text, 'linux').ignores('a/b.log')).toBe(true)
})

test.each(['\n', '\r\n', '\r'])('the lines of a .fndignore may end with %j', end => {
  const rules = ignoreRules(['# data', '*.csv', '!public.csv', ''].join(end))
  expect(rules.filter(['customers.csv', 'public.csv'])).toEqual(['public.csv'])
})

test.each([
  ['win32', 'C:\\a\\.ENV', 'environment file'],
  ['win32', 'C:\\a\\.git', 'version control'],
  ['win32', 'C:\\a\\.next\\cache', 'build cache'],
  ['win32', 'C:\\a\\node_modules\\b\\.env', undefined],
  ['win32', 'C:\\a\\img\\Thumbs.db', 'file manager data'],
  ['win32', 'C:\\a\\AppData\\Roaming\\fnd\\contexts.json', 'tokens of fnd login'],
  ['darwin', '/a/.DS_Store', 'file manager data'],
  ['darwin', '/a/._index.js', 'file manager data'],
  ['linux', '/a/.ENV', undefined],
] as const)('on %s, a service leaves out %s as: %s', (platform, path, reason) => {
  expect(defaultReason(path, path, false, platform)).toBe(reason)
})

test('without execute bits, the content decides', () => {
  const is = (path: string, start: string, platform: NodeJS.Platform = 'win32') =>
    isExecutableFile({ path, bits: 0, start: () => start }, platform)
  expect(is('C:\\a\\start.sh', '#!/bin/sh')).toBe(true)
  expect(is('C:\\a.b\\server', '\x7fELF')).toBe(true)
  expect(is('C:\\a\\node_modules\\b\\bin\\b.js', '#!/usr/bin/env node')).toBe(true)
  expect(is('C:\\a\\LICENSE', 'MIT')).toBe(false)
  expect(is('/a/start.sh', '#!/bin/sh', 'darwin')).toBe(false)
})

test('files from Windows get the usual modes of Linux, and others keep theirs', () => {
  expect(modeOnServer(0o666, () => true, 'win32')).toBe(0o755)
  expect(modeOnServer(0o666, () => false, 'win32')).toBe(0o644)
  expect(modeOnServer(0o600, () => true, 'darwin')).toBe(0o600)
})

test('only Windows cannot store a name with a colon', () => {
  expect(() => checkLocalName('logs/12:00.txt', 'win32')).toThrow('cannot store logs/12:00.txt')
  expect(() => checkLocalName('logs/12.txt', 'win32')).not.toThrow()
  expect(() => checkLocalName('logs/12:00.txt', 'darwin')).not.toThrow()
})

test('the script that replaces a link in node_modules/.bin names its program', () => {
  const script = '#!/bin/sh\nexec "$basedir/node"  "$basedir/../b/bin/b.js" "$@"\n'
  expect(shimTarget(script)).toBe('../b/bin/b.js')
  expect(shimTarget('#!/usr/bin/env node\n')).toBeUndefined()
})

test('build commands run in sh where there is one, and batch files in cmd.exe', () => {
  const inSh = { command: ['sh', '-c', 'a && b'], isVerbatim: false }
  const inCmd = (line: string) => ({
    command: ['cmd.exe', '/d', '/s', '/c', line],
    isVerbatim: true,
  })
  expect(shellLaunch('a && b', true, 'darwin')).toEqual(inSh)
  expect(shellLaunch('a && b', true, 'win32')).toEqual(inSh)
  expect(shellLaunch('a "b c"', false, 'win32')).toEqual(inCmd('"a "b c""'))
  expect(programLaunch('C:\\Program Files\\npm.CMD', ['ci'], 'win32')).toEqual(
    inCmd('""C:\\Program Files\\npm.CMD" ci"'),
  )
  expect(programLaunch('C:\\docker.exe', ['a b'], 'win32').command).toEqual([
    'C:\\docker.exe',
    'a b',
  ])
})

test("a user's files are where each system expects them", () => {
  const env = { HOME: '/home/a', USERPROFILE: 'C:\\Users\\a' }
  expect(userDir('config', env, 'linux')).toBe('/home/a/.config/fnd')
  expect(userDir('config', { ...env, XDG_CONFIG_HOME: '/x' }, 'linux')).toBe('/x/fnd')
  expect(userDir('config', { ...env, XDG_CONFIG_HOME: 'x' }, 'linux')).toBe('/home/a/.config/fnd')
  expect(userDir('config', env, 'darwin')).toBe('/home/a/Library/Application Support/fnd')
  expect(userDir('config', { ...env, APPDATA: 'D:\\R' }, 'win32')).toBe('D:\\R\\fnd')
  expect(userDir('state', env, 'win32')).toBe('C:\\Users\\a\\AppData\\Local\\fnd')
})
