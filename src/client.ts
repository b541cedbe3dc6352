/** The entry point of the client builds, which run no server. */
import { restoreBlockingAtExit } from './cli/output/blocking.ts'
import { runCli } from './cli/program.ts'
import { Terminal } from './cli/terminal.ts'

restoreBlockingAtExit()
const host = { argv: process.argv.slice(2), env: process.env, terminal: new Terminal() }
// Connections kept alive by fetch would hold the process for seconds.
process.exit(await runCli(host))
