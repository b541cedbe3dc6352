/** What the command line says about code that is too large to upload. */
import { expect, test } from 'bun:test'
import type { BundleContent } from '../../src/bundler/bundle.ts'
import { FndClient } from '../../src/cli/client.ts'
import { uploadBundle } from '../../src/cli/deploy/upload/bundle.ts'
import { bundleFilesMax } from '../../src/model/objects.ts'

test('a module with too many files is refused before any request', async () => {
  const files = Array.from({ length: bundleFilesMax }, (_, at) => ({ name: `icons/${at}.svg` }))
  const manifest = { version: 1, kind: 'module', entry: 'index.js' }
  const crowded = { manifest, files, inputs: [] } as unknown as BundleContent
  // Without a client, a request would fail with another error.
  await expect(uploadBundle({} as never, crowded)).rejects.toThrow(
    `the bundle has ${bundleFilesMax + 1} files, and the limit is ${bundleFilesMax}`,
  )
})

test("a 413 is blamed on a proxy, unless it is fnd's own", async () => {
  const config = { isUrlGiven: true, ca: '', token: 'any', dataDirs: [], stateDir: '' }
  const client = new FndClient({ ...config, url: 'http://localhost' })
  const page = new Response('<title>Too big</title>', {
    status: 413,
    headers: { 'content-type': 'text/html' },
  })
  expect(await client.failure(page)).toMatchObject({
    message: expect.stringMatching(/proxy.*413/),
    hint: expect.stringContaining('client_max_body_size'),
  })
  const own = Response.json({ message: 'The bundle is too large' }, { status: 413 })
  expect((await client.failure(own)).message).toBe('The bundle is too large')
})
