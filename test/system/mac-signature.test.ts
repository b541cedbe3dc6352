/** The clients for macOS have valid ad hoc signatures. Bun signs one, and the build the other. */
import { afterAll, expect, test } from 'bun:test'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { condaProgram } from './conda.ts'

const root = join(import.meta.dir, '../..')
const dir = mkdtempSync(join(tmpdir(), 'fnd-signature-'))
afterAll(() => rmSync(dir, { recursive: true }))

/** Reads the code directory of a signature. */
function describeSignature(signature: Buffer) {
  const directory = signature.subarray(signature.readUInt32BE(16))
  const word = (at: number) => directory.readUInt32BE(at)
  return {
    magic: [signature.readUInt32BE(0), word(0)],
    isAdHoc: (word(12) & 2) !== 0,
    codeBytes: word(32),
    algorithm: [...directory.subarray(36, 40)],
    hashes: Bun.SHA256.hash(directory.subarray(word(16), word(16) + 32 * word(28)), 'hex'),
  }
}

test.each(['arm64', 'x64'])(
  'the signature for %s is the one that sigtool computes',
  async cpu => {
    const path = join(dir, cpu)
    await $`${process.execPath} build.ts --target darwin-${cpu} --outfile ${path}`.cwd(root).quiet()
    const sigtool = await condaProgram('sigtool')
    const { stdout } = await $`${sigtool} --file ${path} --identifier fnd generate`.quiet()
    const expected = describeSignature(stdout)
    expect(describeSignature(readFileSync(path).subarray(expected.codeBytes))).toEqual(expected)
  },
  600_000,
)
