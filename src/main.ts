import { basename } from 'node:path'
import { deferJit } from './base/jit.ts'
import { linux } from './cli/local/linux.ts'
import { restoreBlockingAtExit } from './cli/output/blocking.ts'
import { runCli } from './cli/program.ts'
import { Terminal } from './cli/terminal.ts'

deferJit()
restoreBlockingAtExit()
// A link with the name of Fn's balancer takes that program's arguments.
const command = basename(process.argv0) === 'fnlb' ? ['lb'] : []
const exitCode = await runCli({
  argv: [...command, ...process.argv.slice(2)],
  env: process.env,
  terminal: new Terminal(),
  machine: linux,
})
// Connections kept alive by fetch would hold the process for seconds.
process.exit(exitCode)
