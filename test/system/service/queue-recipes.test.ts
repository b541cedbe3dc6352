/** The commands of docs/async.md, typed into one shell. */
import { expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { binary, Fnd } from '../../e2e/fnd.ts'

test('the recipes work', async () => {
  await using fnd = await Fnd.start()
  const page = readFileSync(join(import.meta.dir, '../../../docs/async.md'), 'utf8')
  const blocks = Array.from(page.matchAll(/```sh\n(.*?)```/gs), ([, text]) => text)
  const echo = 'export default { fetch: async request => new Response(await request.text()) }'
  for (const name of ['mail', 'thumbnail', 'report', 'payment'])
    writeFileSync(join(fnd.dir, `${name}.ts`), echo)
  writeFileSync(join(fnd.dir, 'photo.jpg'), 'pixels')
  const script = ['fnd deploy --app shop mail.ts', ...blocks]
    .join('\n')
    .replaceAll('http://127.0.0.1:8080', fnd.url)
  const env = {
    PATH: `${dirname(binary)}:${process.env.PATH}`,
    FND_URL: fnd.url,
    FND_TOKEN: fnd.token,
  }
  await Bun.$`bash -ec ${script} < /dev/null`.env(env).cwd(fnd.dir)
  const created = ['small.jpg', 'input.json'].map(name => readFileSync(join(fnd.dir, name), 'utf8'))
  expect([blocks.length, ...created]).toEqual([9, 'pixels', '{"order": 7}'])
})
