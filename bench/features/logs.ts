/** Searches of stored logs, beside grep on a file with the same lines. */
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { fillLogs } from '../log-lines.ts'
import type { Row, Setting } from './setting.ts'

export async function* logRows(setting: Setting): AsyncGenerator<Row> {
  for (const megabytes of [10, 500]) {
    const bytes = megabytes * 2 ** 20
    const fnd = await setting.startFnd({ FND_LOG_DISK_BYTES: String(2 * bytes) })
    const file = `${megabytes}.log`
    await fnd.stop()
    await fillLogs(join(fnd.dir, 'data/logs'), bytes, text =>
      appendFileSync(join(setting.dir, file), text),
    )
    fnd.spawn()
    await fnd.waitUntilHealthy()
    await setting.shell('sync')
    for (const [how, flags] of Object.entries({ '--grep': 'FAILED', '--grep -i': 'failed -i' })) {
      yield {
        name: `fnd logs ${how} in ${megabytes} MB`,
        beside: 'grep',
        own: setting.time(`fnd logs --grep ${flags} | wc -l`, 1),
        plain: setting.time(`grep -F ${flags} ${file} | wc -l`, 1),
      }
    }
  }
}
