/** Only a real process can get an argument that is not UTF-8. */
import { expect, test } from 'bun:test'
import { cliBinary } from './run-cli.ts'

test.each([
  ['\\353', 2],
  ['\\357\\277\\275', 0],
])('an argument with the bytes %s gives the exit code %d', (bytes, code) => {
  const script = `"$0" --version --url "$(printf '${bytes}')"`
  const { exitCode, stderr } = Bun.spawnSync(['sh', '-c', script, cliBinary])
  expect([exitCode, stderr.includes('argument 3 is not valid UTF-8')]).toEqual([code, code !== 0])
})
