import { deferJit } from './base/jit.ts'
import { linux } from './cli/local/linux.ts'
import { runCli } from './cli/program.ts'
import { Terminal } from './cli/terminal.ts'

deferJit()
const exitCode = await runCli({
  argv: process.argv.slice(2),
  env: process.env,
  terminal: new Terminal(),
  machine: linux,
})
// Connections kept alive by fetch would hold the process for seconds.
process.exit(exitCode)
