/** Runs `bun test` with these arguments, in a network that has only loopback. */
import { inOwnNetwork } from './testing/command.ts'

const command = [...inOwnNetwork, process.execPath, 'test', ...process.argv.slice(2)]
process.exitCode = await Bun.spawn(command, { stdio: ['ignore', 'inherit', 'inherit'] }).exited
