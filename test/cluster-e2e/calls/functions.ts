/** Functions of several kinds, each of whose calls tells a book outside that it began. */
import { readFileSync } from 'node:fs'
import { packBundle } from '../../../src/cli/pack.ts'
import { annotationsFrom, content } from '../../e2e/fnd.ts'
import { type Cluster, type Member, until } from '../member.ts'
import { timeoutS } from './call.ts'

/** The connection is there before the first call; what was written arrives if its writer dies. */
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
  /** Calls that an instance takes at a time. */
  readonly concurrency?: number
}

/** Each answers with `done` and the id that it was given. */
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

export async function uploaded(member: Member, source: string): Promise<string> {
  await using packed = await packBundle(content({ source: prelude + source }))
  const response = await fetch(`${member.url}/fnd/v1/bundles/${packed.id}`, {
    method: 'PUT',
    headers: { authorization: `Bearer ${member.token}`, 'content-type': 'application/x-tar' },
    body: readFileSync(packed.path),
  })
  if (!response.ok) throw new Error(`upload: ${response.status} ${await response.text()}`)
  return `bundle:${packed.id}`
}

/** Resolves when every member knows all of them. `book` is the address that they write to. */
export async function deployAll(cluster: Cluster, book: string): Promise<Target[]> {
  const { first, members } = cluster
  const config = { BOOK: book }
  const app = await first.api('POST', '/v2/apps', { name: 'calls', config })
  const targets: Target[] = []
  for (const [name, { source, concurrency = 100 }] of Object.entries(kinds)) {
    const fn = await first.api('POST', '/v2/fns', {
      ...{ app_id: app.id, name, image: await uploaded(first, source) },
      ...{ memory: 64, timeout: timeoutS, annotations: annotationsFrom({ concurrency }) },
    })
    targets.push({ name, path: `/invoke/${fn.id}` })
    for (const member of members) {
      const isKnown = async () => (await member.ask('GET', `/v2/fns/${fn.id}`))?.status === 200
      await until(isKnown, `${member.name} knows ${name}`)
    }
  }
  return targets
}
