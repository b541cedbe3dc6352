/** The parts of the command line that the client builds leave out. */
import { addRun } from '../commands/run.ts'
import { addLb, withGoFlags } from '../operations/lb.ts'
import { addRecover } from '../operations/recover.ts'
import { addRestore } from '../operations/restore.ts'
import { addServe } from '../operations/serve.ts'
import { addService } from '../service/command.ts'
import type { Host } from '../session.ts'
import { checkEncoding } from './arguments.ts'
import { addDev } from './dev-command.ts'
import { localServers } from './servers.ts'

export const linux: NonNullable<Host['machine']> = {
  ...localServers,
  commands: {
    serve: addServe,
    service: addService,
    lb: addLb,
    restore: addRestore,
    recover: addRecover,
    run: addRun,
    dev: addDev,
  },
  readArguments(argv) {
    checkEncoding(argv)
    return withGoFlags(argv)
  },
  check: async session => (await import('../operations/machine.ts')).checkMachine(session),
}
