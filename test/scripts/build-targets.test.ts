import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { $ } from 'bun'
import lock from '../../package-lock.json' with { type: 'json' }
import {
  bunOf,
  cxxFolders,
  lmdbAddonOf,
  machineOf,
  outputName,
  releasedTargets,
  runsOn,
  sourcePattern,
  targetFor,
  targetsOn,
} from '../../scripts/build/targets.ts'

const linux = machineOf('linux', 'x64', true)
const mac = machineOf('darwin', 'arm64', false)
const windows = machineOf('win32', 'x64', false)

test.each([
  ['linux', 'x64', true, 'linux-x64', false, 'fnd'],
  ['linux', 'arm64', false, 'linux-arm64-musl', false, 'fnd'],
  ['darwin', 'arm64', false, 'darwin-arm64', true, 'fnd'],
  ['darwin', 'x64', false, 'darwin-x64', true, 'fnd'],
  ['win32', 'x64', false, 'windows-x64', true, 'fnd.exe'],
  ['win32', 'arm64', false, 'windows-arm64', true, 'fnd.exe'],
])('%s on %s builds its own executable', (platform, arch, hasGlibc, name, isClient, file) => {
  const host = machineOf(platform, arch, hasGlibc)
  const target = targetFor(host)
  expect(target).toMatchObject({ name, isClient })
  expect(outputName(target, host)).toBe(file)
  expect(runsOn(target, host)).toBe(true)
})

test.each([
  ['freebsd', 'x64'],
  ['linux', 'arm'],
])('%s on %s is refused', (platform, arch) => {
  expect(() => machineOf(platform, arch, true)).toThrow(`not on ${platform} ${arch}`)
})

test.each([
  [linux, ['linux-x64', 'client']],
  [mac, ['darwin-arm64', 'client']],
  [machineOf('darwin', 'x64', false), ['darwin-x64', 'client']],
  [windows, ['windows-x64', 'client']],
])('%j uses its own Bun only for its own system', (host, names) => {
  const own = targetsOn(host).filter(target => runsOn(target, host))
  expect(own.map(({ name }) => name)).toEqual(names)
})

test("a server that is built elsewhere does not replace the machine's client", () => {
  for (const host of [mac, windows])
    expect(outputName(targetFor(linux), host)).toBe('fnd-linux-x64')
  expect(outputName(targetFor(windows), mac)).toBe('fnd-windows-x64.exe')
})

test('only Linux has a C++ runtime to embed, and never gives that of another processor', () => {
  const arm = machineOf('linux', 'arm64', true)
  expect([mac, windows].flatMap(host => cxxFolders(arm, host))).toEqual([])
  expect(cxxFolders(linux, linux)).toContain('/usr/lib64')
  expect(cxxFolders(arm, linux).filter(folder => !folder.includes('aarch64'))).toEqual([])
})

test('the lock file has the packages of every target', () => {
  const targets = [...releasedTargets, targetFor(machineOf('win32', 'arm64', false))]
  const wanted = targets.flatMap(one => [bunOf(one), ...(one.isClient ? [] : [lmdbAddonOf(one)])])
  expect(wanted.filter(({ name }) => !(`node_modules/${name}` in lock.packages))).toEqual([])
})

test('a source file is recognised by its whole path, with either separator', () => {
  const pattern = sourcePattern('src/runtime/source.ts')
  expect('/home/a/fnd/src/runtime/source.ts').toMatch(pattern)
  expect('C:\\a\\fnd\\src\\runtime\\source.ts').toMatch(pattern)
  expect('/fnd/other-src/runtime/source.ts').not.toMatch(pattern)
})

test('the build names a wrong flag and prints its usage, without a stack trace', async () => {
  const build = join(import.meta.dir, '../../build.ts')
  const { exitCode, stderr } = await $`${process.execPath} ${build} --targt x`.quiet().nothrow()
  expect(exitCode).toBe(2)
  expect(`${stderr}`.trim().split('\n')).toEqual([
    expect.stringContaining('--targt'),
    'Usage: npm run build -- [--target NAME] [--outfile PATH | --release DIR]',
  ])
})
