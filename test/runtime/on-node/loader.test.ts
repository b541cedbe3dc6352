/** The loader and the compiler, on the Node that runs the build. Slow tests try other versions. */
import { expect, test } from 'bun:test'
import { isDecodedByNode } from '../../../src/runtime/fixes/decoded.ts'
import { hasSoundSyncHooks } from '../../../src/runtime/on-node/hook-support.ts'
import { programCases, runProgram } from './programs.ts'

const node = Bun.which('node') ?? 'node'
const asCommonJs = programCases.filter(([, format]) => format === 'commonjs')

test.each(asCommonJs)('%s, as %s', async (_, format, program) => {
  expect(await runProgram(node, program, format)).toEqual(program.prints)
})

test('the synchronous hooks are used from the versions on that corrected them', () => {
  const faulty = ['20.19.5', '22.14.0', '22.22.2', '23.11.1', '24.9.0', '24.11.0', '25.0.0']
  const sound = ['22.22.3', '22.23.0', '24.11.1', '24.16.0', '25.1.0', '26.0.0', '27.0.0-pre']
  expect([...faulty, ...sound].filter(hasSoundSyncHooks)).toEqual(sound)
})

test.each([
  ['GZIP, br', '6.21.0', true],
  ['zstd', '6.21.0', false],
  ['zstd', '7.11.0', true],
  ['gzip, compress', '8.0.0', false],
])('whether %s is decoded by undici %s', (encoding, version, isDecoded) => {
  expect(isDecodedByNode(encoding, version)).toBe(isDecoded)
})
