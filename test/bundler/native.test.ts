import { expect, test } from 'bun:test'
import { ownPlatform } from '../../src/base/own-platform.ts'
import { buildBundleContent, type CodeOptions } from '../../src/bundler/content.ts'
import { headerBytes, type Platform, platformOfBinary } from '../../src/bundler/native/binary.ts'
import { startOf } from '../../src/bundler/script.ts'
import { type Files, treeMaker } from '../files.ts'
import { binaries } from './binaries.ts'

const tree = treeMaker()
const x64 = { os: 'linux', cpu: 'x64', libc: 'glibc' }

/** Returns the warnings, or the refusal. */
async function outcome(files: Files, options: CodeOptions = {}, nodes: Platform[] = [x64]) {
  const dir = tree({ 'index.js': "const a = require('a')", ...files })
  return buildBundleContent(dir, { ...options, platforms: async () => nodes }).then(
    ({ notes = [] }) => notes.filter(note => note.startsWith('warning')).join('\n'),
    error => `refused: ${error.message}; ${error.hint}`,
  )
}

const needs = (addon: Buffer, code = "module.exports = require('./a.node')"): Files => ({
  'package.json': '{"dependencies":{"a":"1"}}',
  'node_modules/a/package.json': '{}',
  'node_modules/a/index.js': code,
  'node_modules/a/a.node': addon,
})

test('headers tell the system, the CPU and libc', () => {
  expect(Object.values(binaries).map(platformOfBinary)).toEqual([
    x64,
    { ...x64, cpu: 'arm64' },
    { ...x64, libc: 'musl' },
    { os: 'darwin', cpu: 'arm64' },
    { os: 'win32', cpu: 'x64' },
  ])
  expect(platformOfBinary(Buffer.from('MZ'))).toEqual({ os: 'win32' })
  expect(platformOfBinary(Buffer.alloc(0))).toBeUndefined()
  const real = Buffer.from(startOf(process.execPath, headerBytes), 'latin1')
  expect(platformOfBinary(real)).toEqual(ownPlatform())
})

test.each([
  ['a function', {}],
  ['a service', { start: 'node index.js' }],
])('%s is refused if it always loads an addon for another platform', async (_, options) => {
  expect(await outcome(needs(binaries.linux), options)).toBe('')
  for (const addon of [binaries.mac, binaries.windows, binaries.arm, binaries.musl]) {
    expect(await outcome(needs(addon), options)).toMatch(
      /^refused: a has a native addon for .*Linux x64 \(glibc\).*--os=linux --cpu=x64 --libc=glibc/,
    )
  }
  const lazy = needs(binaries.mac, "exports.open = () => require('bindings')('a.node')")
  expect(await outcome(lazy, options)).toStartWith('refused')
})

test('an addon that the code may do without gets a warning', async () => {
  const fallback = needs(binaries.mac, "try { module.exports = require('./a.node') } catch {}")
  expect(await outcome(fallback)).toStartWith('warning: a has a native addon for macOS arm64')
  const rare = { ...needs(binaries.mac), 'index.js': "exports.x = () => require('a')" }
  expect(await outcome(rare)).toStartWith('warning')
  expect(await outcome(needs(binaries.mac), { check: false })).toStartWith('warning')
  const mixed = [x64, { ...x64, cpu: 'arm64' }]
  expect(await outcome(needs(binaries.linux), {}, mixed)).toMatch(/^warning.*some nodes.*arm64/)
  expect(await outcome(needs(binaries.arm), {}, [{ os: 'linux' }])).toBe('')
})

test('prebuilt files for many platforms, and optional packages, are fine', async () => {
  const many = needs(binaries.mac, "module.exports = require('node-gyp-build')(__dirname)")
  expect(await outcome({ ...many, 'node_modules/a/prebuilds/a.node': binaries.linux })).toBe('')
  const withOptional = (...installed: [string, Buffer][]): Files => ({
    'package.json': '{"dependencies":{"a":"1"}}',
    'node_modules/a/index.js': 'load(__dirname)',
    'node_modules/a/package.json': JSON.stringify({
      optionalDependencies: { fsevents: '1', 'a-darwin': '1', 'a-linux': '1' },
    }),
    ...Object.fromEntries(
      installed.flatMap(([name, addon]) => [
        [`node_modules/${name}/package.json`, '{}'],
        [`node_modules/${name}/x.node`, addon],
      ]),
    ),
  })
  for (const options of [{}, { start: 'node index.js' }]) {
    const mac: [string, Buffer] = ['a-darwin', binaries.mac]
    expect(await outcome(withOptional(['fsevents', binaries.mac]), options)).toBe('')
    expect(await outcome(withOptional(mac, ['a-linux', binaries.linux]), options)).toBe('')
    expect(await outcome(withOptional(mac), options)).toStartWith('warning: a has')
  }
  const tool = { ...needs(binaries.mac), 'package.json': '{"devDependencies":{"a":"1"}}' }
  expect(await outcome({ ...tool, 'index.js': '' }, { start: 'node index.js' })).toBe('')
})

test("the project's own addon or program is checked too", async () => {
  const own = { 'index.js': "exports.x = () => require('./x.node')", 'x.node': binaries.mac }
  expect(await outcome(own)).toStartWith('refused: x.node has a native addon for macOS')
  expect(await outcome({ run: binaries.mac }, { exec: true, entry: 'run' })).toStartWith(
    'refused: run is a program for macOS',
  )
})

test('a start script with CRLF gets a warning', async () => {
  const files = { 'start.sh': '#!/bin/sh\r\nnode index.js\r\n' }
  expect(await outcome(files, { start: './start.sh' })).toContain('start.sh has Windows line')
})
