/**
 * `SET` beside a `redis-server` whose clients wait until a replica has flushed it too, which is the
 * nearest to what fnd promises. Debian's version lacks `WAITAOF`, so this one is conda-forge's.
 */
import { connect } from 'node:net'
import { condaProgram } from '../../test/system/conda.ts'
import type { Figure } from '../figures.ts'
import { median, table } from '../fnd.ts'
import { startPeer } from './peer.ts'

const clients = 50

interface Conversation {
  readonly url: string
  /** Sent after each `SET`, and the reply that ends both. */
  readonly wait: string
  readonly end: RegExp
}

function setsPerSecond({ url, wait, end }: Conversation, count: number, value: string) {
  const { port, password } = new URL(url)
  const fromMs = performance.now()
  let left = count
  const runClient = (done: () => void, fail: (error: Error) => void) => {
    const socket = connect({ host: '127.0.0.1', port: Number(port), noDelay: true })
    let [text, awaited] = ['', /\r\n$/]
    socket.on('error', fail).on('data', piece => {
      text += piece
      if (/^-/m.test(text)) return fail(new Error(text))
      if (!awaited.test(text)) return
      ;[text, awaited] = ['', end]
      if (left-- <= 0) return void socket.end(done)
      socket.write(`SET sess:${Math.floor(Math.random() * 10_000)} ${value}\r\n${wait}`)
    })
    socket.write(password === '' ? 'PING\r\n' : `AUTH ${password}\r\n`)
  }
  const all = Array.from({ length: clients }, () => new Promise<void>(runClient))
  return Promise.all(all).then(() => (1000 * count) / (performance.now() - fromMs))
}

export async function compareWithWaiting(
  fndUrl: string,
  { requests, rounds, payload }: { requests: number; rounds: number; payload: string },
): Promise<Figure> {
  await using peer = await startPeer({ program: await condaProgram('redis-server') })
  const sides = [
    { url: fndUrl, wait: '', end: /^\+OK\r\n$/, rates: [] as number[] },
    { url: peer.url, wait: 'WAITAOF 1 1 0\r\n', end: /:1\r\n:[12]\r\n$/, rates: [] as number[] },
  ]
  for (let round = 0; round <= rounds; round++) {
    for (const side of sides) side.rates.push(await setsPerSecond(side, requests, payload))
  }
  const [own = 0, other = 0] = sides.map(({ rates }) => median(rates.slice(1)))
  const name = 'SET/s beside WAITAOF'
  table([
    ['', 'fnd', 'redis-server'],
    [name, own, other],
  ])
  return { name, value: own / other, unit: '× redis-server', targetMin: 1 }
}
