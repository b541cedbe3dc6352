/** Tests how the log handles a full disk. */
import { describe, expect, test } from 'bun:test'
import { FndError } from '../../../src/base/errors.ts'
import { entriesFrom, openLog, temporaryDir, writeLog } from '../sample.ts'

describe('a full disk', () => {
  test('nothing is written when free space is below the reserve', async () => {
    using dir = temporaryDir()
    const log = await openLog(dir.path)
    await log.close()
    const full = await openLog(dir.path, Number.MAX_SAFE_INTEGER)
    await expect(writeLog(full, { entries: entriesFrom(1, 1) })).rejects.toThrow(FndError)
    expect(full.lastIndex).toBe(0)
    // A vote must still be possible.
    await writeLog(full, { hardState: { term: 7, vote: 3, commit: 0 } })
    expect(full.hardState.vote).toBe(3)
    await full.close()
  })
})
