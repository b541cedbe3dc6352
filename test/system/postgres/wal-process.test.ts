import { describe } from 'bun:test'
import { asProcess, versions } from './server.ts'
import { testWal } from './wal-tests.ts'

describe.each([...versions])('PostgreSQL %s as a process', version => testWal(version, asProcess))
