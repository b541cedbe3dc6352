/** Text of users and functions on its way to a terminal or into a Dockerfile. */
import { expect, test } from 'bun:test'
import { plainText } from '../../src/cli/output/terminal-text.ts'
import { dockerfileOf } from '../../src/cli/project/dockerfile.ts'
import type { FuncFile } from '../../src/cli/project/format.ts'

test.each([
  ['\x1b[1;31mfailed\x1b[0m: x', 'failed: x', '\x1b[1;31mfailed\x1b[0m: x\x1b[0m'],
  ['\x1b[38:5:2ma\nb', 'a\nb', '\x1b[38:5:2ma\x1b[0m\nb'],
  ['\x1b[2J\x1b[?25la\x1b]0;title\x07b', 'ab', 'ab'],
  ['a\tb\r\nc\r', 'a\tb\nc', 'a\tb\nc'],
  ['a\rb\x1bc\x9b\x07', 'a\ufffdb\ufffdc\ufffd\ufffd', 'a\ufffdb\ufffdc\ufffd\ufffd'],
])('%j is shown without escapes, or with only its colours', (text, plain, coloured) => {
  expect([plainText(text), plainText(text, true)]).toEqual([plain, coloured])
})

const recipe = (fields: FuncFile) =>
  dockerfileOf({ name: 'f', file: 'func.yaml', dir: '.', fields }, file => file === 'pom.xml')

test.each([
  ['java', 'jdk17-latest', 'jre17-latest'],
  ['java11', 'jdk11-latest', 'jre11-latest'],
  ['java9', 'jdk9-latest', 'jdk9-latest'],
  ['java8', 'latest', 'latest'],
])("%s builds on Fn's images", (runtime, builder, runner) => {
  expect(recipe({ runtime, cmd: 'a.B::c' }).match(/^(FROM|CMD|ENTRYPOINT) .*/gm)).toEqual([
    `FROM fnproject/fn-java-fdk-build:${builder} AS build`,
    `FROM fnproject/fn-java-fdk:${runner}`,
    'CMD ["a.B::c"]',
  ])
})

test.each(['runtime', 'build_image', 'run_image'])('%s cannot add an instruction', field => {
  for (const value of ['java\nUSER root', 'java\rUSER root', 'java \\']) {
    const fields = { runtime: 'java', cmd: 'a', [field]: value }
    expect(() => recipe(fields)).toThrow(`func.yaml: ${field} must be one line`)
  }
})

test('line breaks around an image or within a command are white space', () => {
  const lines = recipe({ run_image: 'base\n', entrypoint: 'run\nUSER root' }).split('\n')
  expect([lines[0], lines[3]]).toEqual(['FROM base', 'ENTRYPOINT ["run","USER","root"]'])
})
