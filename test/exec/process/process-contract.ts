/** Runs the driver contract for the process driver at one isolation level. */
import { afterAll } from 'bun:test'
import { testDriver } from '../../contract/driver.ts'
import { TestDataDir } from './process-driver.ts'

export function testProcessDriver(levelMax: 'namespaces' | 'process'): void {
  const testDir = new TestDataDir()
  afterAll(() => testDir.remove())
  for (const spares of ['0', '2']) {
    testDriver({
      name: `process, ${levelMax}, ${spares} spares`,
      image: testDir.fixture('contract-fn.js'),
      missingImage: 'bundle:sha256-missing',
      memoryMb: 128,
      open: ({ output, startTimeoutMs }) =>
        testDir.open({
          output,
          levelMax,
          env: {
            FND_SPARE_WORKERS: spares,
            FND_HOT_START_TIMEOUT_MSECS: String(startTimeoutMs),
          },
        }),
    })
  }
}
