/** A handler that gets its body whole refuses one that its memory cannot take. */
import { describe, expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../../e2e/fnd.ts'
import { deployFiles, fnIdOf } from '../../e2e/project.ts'
import { patient } from '../on-node/servers.ts'

setDefaultTimeout(120_000)

const fnd = sharedFnd(patient)
const limit = 8 * 2 ** 20
const forms = {
  plain: 'export default input => input.length',
  lambda: 'export const handler = async event => event.body.length',
  vercel: 'export default (req, res) => res.json(req.body.length)',
}
const streaming = `export default { async fetch(request) {
  let bytes = 0
  for await (const piece of request.body) bytes += piece.length
  return Response.json(bytes)
} }`

describe.each(['embedded', 'node'])('on the runtime %s', runtime => {
  async function deploy(form: string, code: string) {
    const name = `${runtime}-${form}`
    const file = `${name}.mjs`
    const url = await deployFiles(fnd, { [file]: code }, file, '--runtime', runtime)
    const id = await fnIdOf(fnd, name)
    return {
      instances: async () => (await fnd.describe(id)).instances.map(one => one.id),
      async post(bytes: number, isChunked = false) {
        const whole = new Blob([Buffer.alloc(bytes, 'a')])
        const body = isChunked ? whole.stream().pipeThrough(new TransformStream()) : whole
        const headers = { 'content-type': 'text/plain' }
        const response = await fetch(url, { method: 'POST', headers, body })
        return [response.status, await response.text()]
      },
    }
  }

  test.each(Object.entries(forms))('%s takes a sixteenth of its memory', async (form, code) => {
    const fn = await deploy(form, code)
    expect(await fn.post(limit)).toEqual([200, `${limit}`])
    const instances = await fn.instances()
    const refusal = [413, expect.stringContaining(`larger than the ${limit} bytes`)]
    expect(await fn.post(limit + 1)).toEqual(refusal)
    expect(await fn.post(16 * limit)).toEqual(refusal)
    expect(await fn.post(16 * limit, true)).toEqual(refusal)
    expect(await fn.post(100_000, true)).toEqual([200, '100000'])
    expect(await fn.instances()).toEqual(instances)
  })

  test('a fetch handler streams more than its memory', async () => {
    const fn = await deploy('fetch', streaming)
    expect(await fn.post(20 * limit)).toEqual([200, `${20 * limit}`])
  })
})
