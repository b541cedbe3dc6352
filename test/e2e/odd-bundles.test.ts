/** A bundle with which no process can start fails its own calls, and nothing else. */
import { expect, test } from 'bun:test'
import { content, Fnd } from './fnd.ts'

const source = "export default () => 'hi'"

test('a NUL in a variable of a warm function is named, also after a restart', async () => {
  await using fnd = await Fnd.start()
  const plain = content({ source })
  const env = { NODE_PATH: 'lib\0' }
  const image = await fnd.upload({ ...plain, manifest: { ...plain.manifest, env } })
  await fnd.create('odd', image, { settings: { 'min-instances': 1 } })
  await fnd.deploy('plain', { source })
  for (let start = 1; start <= 2; start++) {
    const refused = await fetch(`${fnd.url}/t/e2e/odd`, {
      headers: { authorization: `Bearer ${fnd.token}` },
    })
    expect(await refused.text()).toContain('NUL byte: \\"NODE_PATH')
    expect((await fetch(`${fnd.url}/t/e2e/plain`)).status).toBe(200)
    expect(await fnd.stop()).toBe(0)
    if (start === 1) await fnd.start()
  }
})
