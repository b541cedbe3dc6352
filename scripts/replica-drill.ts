/** Installs what the drill of the replicated database needs, and runs it in its own network. */
import { join } from 'node:path'
import { importArgumentsOf } from '../test/system/recipes/images.ts'
import { debian12, installDebian } from '../test/system/service/debian.ts'
import { inOwnNetwork } from './testing/command.ts'

await installDebian(debian12)
await importArgumentsOf('debian:13-slim')
const drill = join(import.meta.dir, '../test/system/replicas/drill.ts')
const command = [...inOwnNetwork, process.execPath, drill, ...process.argv.slice(2)]
process.exitCode = await Bun.spawn(command, { stdio: ['ignore', 'inherit', 'inherit'] }).exited
