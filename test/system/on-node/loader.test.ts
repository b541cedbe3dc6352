/** Compiled code means the same on every version of Node. */
import { describe, expect, setDefaultTimeout, test } from 'bun:test'
import { programCases, runProgram } from '../../runtime/on-node/programs.ts'
import { condaBinDir } from '../conda.ts'
import { nodeSpecs } from './servers.ts'

setDefaultTimeout(180_000)

describe.each(nodeSpecs)('%s', spec => {
  test.each(programCases)('%s, as %s', async (_, format, program) => {
    const node = `${await condaBinDir(spec)}/node`
    expect(await runProgram(node, program, format)).toEqual(program.prints)
  })
})
