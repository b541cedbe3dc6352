import { beforeAll, describe } from 'bun:test'
import { shared } from '../../shared.ts'
import { Daemon } from '../docker/daemon.ts'
import { importEmptyImage, inContainer, versions } from './server.ts'
import { testWal } from './wal-tests.ts'

const daemon = shared(await Daemon.start())
beforeAll(() => importEmptyImage(daemon))

describe.each([...versions])('PostgreSQL %s in a container', version =>
  testWal(version, inContainer(daemon)),
)
