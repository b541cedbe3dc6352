/** The parts of the command line that the client builds leave out. */

import { addRecover } from '../backup/recover.ts'
import { addRestore } from '../backup/restore.ts'
import { addRun } from '../develop/run.ts'
import { addLb, withGoFlags } from '../migrate/lb.ts'
import { addServe } from '../server/serve.ts'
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
  check: async session => (await import('../server/machine.ts')).checkMachine(session),
}
