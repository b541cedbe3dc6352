/** How a command of `fnd enter` ends, by what the daemon says after its output has closed. */
import { expect, test } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { assert } from '../../../src/base/errors.ts'
import { readConfig } from '../../../src/config/config.ts'
import { Engine } from '../../../src/exec/docker/daemon/engine.ts'
import { EnteredCommand } from '../../../src/exec/docker/enter/command.ts'
import { ExecOutput } from '../../../src/exec/docker/enter/output.ts'

/** The daemon responds to the inspection of the exec with `status` and `body`. */
async function endOf(status: number, body: object): Promise<unknown> {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-enter-'))
  using _ = { [Symbol.dispose]: () => rmSync(dir, { recursive: true }) }
  const unix = join(dir, 'docker.sock')
  await using _daemon = Bun.serve({
    unix,
    fetch: ({ url }) => (url.includes('/exec/') ? Response.json(body, { status }) : new Response()),
  })
  const read = readConfig({}, { DOCKER_HOST: `unix://${unix}` })
  assert(read.ok, 'the configuration of a test is valid')
  const engine = new Engine({ config: read.config.docker, onState: () => undefined })
  // This ends only its pings, which would take a busy machine for a daemon that is down.
  engine.close()

  const stream = new PassThrough()
  const command = new EnteredCommand(
    { engine, container: { exited: new Promise(() => undefined) } } as never,
    { id: 'dump', pid: 0, stream, output: new ExecOutput(stream, false) },
    { stop: async () => false } as never,
    {
      hasTerminal: false,
      awaitsBackground: false,
      onOutput: () => undefined,
      onAbandoned: reportError,
    },
  )
  stream.end()
  return await command.ended
}

test('a command ends with the exit code that the daemon reports', async () => {
  expect(await endOf(200, { Running: false, ExitCode: 3 })).toMatchObject({ kind: 'exit', code: 3 })
})

test('a command that a restarted daemon has forgotten does not count as a success', async () => {
  expect(await endOf(404, { message: 'No such exec instance' })).toEqual({
    kind: 'lost',
    reason: expect.stringContaining('No such exec instance'),
  })
})
