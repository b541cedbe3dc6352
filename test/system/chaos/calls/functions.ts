/** Functions of several kinds, which report the start of each call to the `CallRecorder`. */

import { packBundle } from '../../../../src/bundler/pack.ts'
import { annotationsFrom, content } from '../../../e2e/fnd.ts'
import { until } from '../../../until.ts'
import type { Cluster, Member } from '../member.ts'
import { timeoutS } from './call.ts'

/** Connects before the first call, so that what was written arrives even if the writer dies. */
const prelude = `
const [hostname, port] = process.env.BOOK.split(':')
const socket = { data() {} }
const book = await Bun.connect({ hostname, port: Number(port), socket })
const begin = async request => {
  const id = await request.text()
  book.write(id + '\\n')
  return id
}
`

interface Kind {
  readonly source: string
  /** Concurrent calls per instance. */
  readonly concurrency?: number
}

/** Each function responds with `done` and the id that it was given. */
const kinds: Readonly<Record<string, Kind>> = {
  quick: {
    source: `export default {
      fetch: async request => new Response('done ' + (await begin(request)))
    }`,
  },
  waits: {
    source: `export default {
      async fetch(request) {
        const id = await begin(request)
        await Bun.sleep(50)
        return new Response('done ' + id)
      }
    }`,
  },
  single: {
    source: `export default {
      async fetch(request) {
        const id = await begin(request)
        await Bun.sleep(2)
        return new Response('done ' + id)
      }
    }`,
    concurrency: 1,
  },
  'slow-start': {
    source: `await Bun.sleep(1000)
    export default {
      fetch: async request => new Response('done ' + (await begin(request)))
    }`,
  },
  streams: {
    source: `export default {
      async fetch(request) {
        const id = await begin(request)
        return new Response(async function* () {
          for (let i = 0; i < 5; i += 1) {
            yield 'piece ' + i + '\\n'
            await Bun.sleep(20)
          }
          yield 'done ' + id
        })
      }
    }`,
  },
}

export interface Target {
  readonly name: string
  readonly path: string
}

export async function uploadSource(member: Member, source: string): Promise<string> {
  await using packed = await packBundle(content({ source: prelude + source }))
  const response = await fetch(`${member.url}/fnd/v1/bundles/${packed.id}`, {
    method: 'PUT',
    headers: { authorization: `Bearer ${member.token}`, 'content-type': 'application/x-tar' },
    body: Buffer.concat(await Array.fromAsync(packed.chunks())),
  })
  if (!response.ok) throw new Error(`upload: ${response.status} ${await response.text()}`)
  return `bundle:${packed.id}`
}

/** Resolves when every member knows all functions. `recorder` is the address they report to. */
export async function deployAll(cluster: Cluster, recorder: string): Promise<Target[]> {
  const { first, members } = cluster
  const config = { BOOK: recorder }
  const app = await first.api('POST', '/v2/apps', { name: 'calls', config })
  const targets: Target[] = []
  for (const [name, { source, concurrency = 100 }] of Object.entries(kinds)) {
    const fn = await first.api('POST', '/v2/fns', {
      app_id: app.id,
      name,
      image: await uploadSource(first, source),
      memory: 64,
      timeout: timeoutS,
      annotations: annotationsFrom({ concurrency }),
    })
    targets.push({ name, path: `/invoke/${fn.id}` })
    for (const member of members) {
      const isKnown = async () => (await member.request('GET', `/v2/fns/${fn.id}`))?.status === 200
      await until(isKnown, `${member.name} knows ${name}`)
    }
  }
  return targets
}
