/** Follows the page of examples/guestbook, on a server without Docker. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { ShellBlocks } from '../shell-blocks.ts'
import { Reader, recipeMs, startServer } from './reader.ts'

setDefaultTimeout(recipeMs)

test('the web server, the worker and the nightly command share a database that lasts', async () => {
  const blocks = new ShellBlocks(['examples/guestbook/README.md'])
  await using server = await startServer({ isPlainHttp: true })
  const reader = new Reader(server)
  const source = join(import.meta.dir, '../../../examples/guestbook')
  cpSync(source, join(reader.home, 'project'), { recursive: true })

  expect(await reader.run(blocks.take('Deploy it'))).not.toMatch(/warning:|that was kept/)
  await reader.waitFor(blocks.take('Watch the worker'), /entry 2 is rejected.*Lovely site<\/p>$/s)
  await reader.run(blocks.take('Run the nightly command now'))
  await reader.waitFor(blocks.take('Run the nightly command now'), /rejected entries deleted: 1/)
  expect(await reader.run(blocks.take('Change it'))).toMatch(/<title>Visitors.*Lovely site<\/p>$/s)
  expect(blocks.remaining).toEqual([])
})
