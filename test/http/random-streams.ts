/** Generates streams of HTTP/1.x requests, most of them close to the edge of what is valid. */
import type { Prng } from '../sim/prng.ts'

type Choices = readonly [string, ...string[]]

const plainRequest = 'GET /last HTTP/1.1\r\nHost: x\r\n\r\n'
const noise: Choices = ['\r', '\n', '\r\n', ' ', '\t', '\0', '\v', '\xa0', '\x85', ...':;,"\\01f-+']
const otherHeaders: Choices = [
  'Connection: keep-alive',
  'Connection: close',
  'Connection: content-length, transfer-encoding',
  'Connection: upgrade\r\nUpgrade: h2c',
  'Proxy-Connection: close',
  'Expect: 100-continue',
  'Trailer: Content-Length',
  'Content_Length: 3',
  'Content-Lengths: 3',
  'X-Empty:',
  'X-Folded: a\r\n Content-Length: 3',
  'X-Bare: a\nContent-Length: 3',
  'X-Return: a\rTransfer-Encoding: chunked',
  'Transfer-Encoding: identity',
  'Transfer-Encoding:',
  'Content-Length: 0',
]

export function randomStream(random: Prng): string {
  // Some streams are valid throughout, and some are odd in every line.
  const oddness = random.pick([0.01, 0.04, 0.1, 0.3])
  const vary = (usual: string, ...odd: Choices) =>
    random.chance(oddness) ? random.pick(odd) : usual
  const eol = () => (random.chance(0.2) ? vary('\r\n', '\n', '\r', '\r\r\n', ' \r\n') : '\r\n')
  const field = (name: string, value: string) =>
    vary(name, name.toLowerCase(), name.toUpperCase(), `${name} `, ` ${name}`) +
    vary(': ', ':', ':\t', ':  ', ':\r\n ') +
    value +
    vary('', ' ', '\t', '\v', '\xa0') +
    eol()
  const data = () =>
    random.pick(['a', 'hello world', '\r\n', '0\r\n\r\n', '\xff\0', 'x'.repeat(17), plainRequest])
  const extension = () =>
    vary('', ';a', ';a=b', ';a="b;\\"c"', ';a="\r\n"', ';a\nb', ' ;a', ' ', ';')
  const size = (bytes: number) => {
    const hex = bytes.toString(16)
    const odd = [`0x${hex}`, `+${hex}`, hex.toUpperCase(), `1${hex.padStart(16, '0')}`]
    return vary(hex, hex.padStart(random.between(2, 14), '0'), ...odd) + extension() + eol()
  }
  const chunked = () => {
    const pieces = Array.from({ length: random.below(4) }, data)
    const trailer = vary('', 'X-Sum: 1\r\n', 'Content-Length: 3\r\n', 'a\r\n', 'a: b\r\n c\r\n')
    return pieces.map(one => size(one.length) + one + eol()).join('') + size(0) + trailer + eol()
  }
  const length = (n: number) =>
    field('Content-Length', vary(`${n}`, `00${n}`, `+${n}`, `${n}, ${n}`, `${n}.0`, `${n + 1}`, ''))
  const coding = () =>
    field(
      'Transfer-Encoding',
      vary('chunked', 'CHUNKED', ',chunked', 'chunked,', 'gzip, chunked', 'chunked;a', 'xchunked'),
    )
  const request = () => {
    const framing = random.pick(['none', 'length', 'chunked'])
    const body = framing === 'none' ? '' : framing === 'length' ? data() : chunked()
    const headers = [field('Host', 'x')]
    if (framing !== 'none') headers.push(framing === 'length' ? length(body.length) : coding())
    if (random.chance(oddness)) headers.push(random.chance(0.5) ? length(body.length) : coding())
    if (random.chance(3 * oddness)) headers.push(random.pick(otherHeaders) + eol())
    // Without OPTIONS, since fnd answers `OPTIONS *` before a handler sees it.
    const line = [
      vary('', '\r\n', '\r\n\r\n', '\n') + random.pick(['GET', 'POST', 'PUT', 'HEAD', 'DELETE']),
      vary('/', 'http://x/a', '/a?b#c', '/\xe4', '/a b'),
      vary('HTTP/1.1', 'HTTP/1.0', 'HTTP/1.0\r\nConnection: keep-alive', 'HTTP/1.2', 'HTTP/2.0'),
    ]
    return line.join(' ') + eol() + random.shuffled(headers).join('') + eol() + body
  }
  let stream = Array.from({ length: random.between(1, 3) }, request).join('')
  while (random.chance(0.3)) {
    const at = random.below(stream.length)
    const added = random.chance(0.7) ? random.pick(noise) : ''
    stream = stream.slice(0, at) + added + stream.slice(at + random.below(3))
  }
  // A parser that is wrong about the last body is then wrong about this request.
  return stream + plainRequest
}
