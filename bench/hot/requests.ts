/** The requests of `hot`, the check of their responses, and the load that wrk makes of them. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'

export type Method = 'GET' | 'POST'

interface Sample {
  readonly query: string
  readonly body?: string
  /** The body of the correct response. */
  readonly expected: string
}

export interface Sent {
  readonly calls: number
  readonly durationUs: number
  readonly p99Us: number
}

/** Each has a name of another length, so the responses differ in their `Content-Length`. */
const sampleCount = 256
const language = 'en-GB'
const common = { accept: 'application/json', 'accept-language': language, 'user-agent': 'bench' }
const headers: Readonly<Record<Method, Readonly<Record<string, string>>>> = {
  GET: common,
  POST: { ...common, 'content-type': 'application/json' },
}

function sampleOf(method: Method, at: number): Sample {
  // An odd factor gives every length once, and in no simple order.
  const name = 'n'.repeat(1 + ((at * 101) % sampleCount))
  if (method === 'GET') {
    const id = String(1000 + at)
    return { query: `?id=${id}&name=${name}`, expected: JSON.stringify({ id, name, language }) }
  }
  const items = Array.from({ length: 20 }, (_, line) => ({
    sku: `article-${line}`,
    cents: 100 + at + line,
    count: 1 + (line % 3),
  }))
  const total = items.reduce((sum, item) => sum + item.cents * item.count, 0)
  const body = JSON.stringify({ customer: name, items })
  return { query: '', body, expected: JSON.stringify({ customer: name, total }) }
}

function samplesOf(method: Method): Sample[] {
  return Array.from({ length: sampleCount }, (_, at) => sampleOf(method, at))
}

/** Throws unless `url` responds correctly to every request that wrk will send. */
export async function checkResponses(name: string, url: string): Promise<void> {
  for (const method of ['GET', 'POST'] as const) {
    for (const { query, body = null, expected } of samplesOf(method)) {
      const response = await fetch(url + query, { method, body, headers: headers[method] })
      const [type, text] = [response.headers.get('content-type'), await response.text()]
      if (response.status === 200 && type?.startsWith('application/json') && text === expected) {
        continue
      }
      throw new Error(`${name} responds to a ${method} with ${response.status}, ${type}: ${text}`)
    }
  }
}

export type Send = (url: string, clients: number, seconds: number) => Promise<Sent>

/** Writes the requests into `dir`, and returns a function that sends them in a closed loop. */
export function prepareLoad(dir: string, method: Method): Send {
  const path = join(dir, `${method}.tsv`)
  const lines = samplesOf(method).map(({ query, body = '' }) => `${query}\t${body}\n`)
  writeFileSync(path, lines.join(''))
  const flags = [
    ...['--threads', '1', '--timeout', '30', '--script', join(import.meta.dir, 'fixtures/wrk.lua')],
    ...Object.entries(headers[method]).flatMap(([name, value]) => ['-H', `${name}: ${value}`]),
  ]
  return async (url, clients, seconds) => {
    const report = await Bun.$`wrk ${flags} -c ${clients} -d ${seconds} ${url} -- ${path}`.text()
    const result: Sent & { failed: number } = JSON.parse(report.slice(report.lastIndexOf('{')))
    if (result.failed > 0 || result.calls === 0) throw new Error(`calls failed:\n${report}`)
    return result
  }
}
