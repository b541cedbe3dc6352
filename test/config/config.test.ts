/** Settings: their precedence, invalid values, and bounds. */
import { describe, expect, test } from 'bun:test'
import { join } from 'node:path'
import { type Config, type ConfigFlags, readConfig } from '../../src/config/config.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()

function configFrom(env: Record<string, string>, flags: ConfigFlags = {}): Config {
  const read = readConfig(flags, env)
  if (!read.ok) throw new Error(read.errors.join('; '))
  return read.config
}

describe('settings of the server', () => {
  test('flags override FND_ variables, which override FN_ variables', () => {
    expect(configFrom({ FN_PORT: '1' }).port).toBe(1)
    expect(configFrom({ FN_PORT: '1', FND_LISTEN: ':2' }).port).toBe(2)
    expect(configFrom({ FN_PORT: '1', FND_LISTEN: ':2' }, { listen: '[::1]:3' })).toMatchObject({
      host: '::1',
      port: 3,
    })
    expect(configFrom({ FN_MAX_PIDS: '7' }).exec.pidsMax).toBe(7)
    expect(configFrom({ FN_MAX_PIDS: '7', FND_MAX_PIDS: '8' }).exec.pidsMax).toBe(8)
  })

  test('all errors are reported at once', () => {
    const env = { FND_MAX_PIDS: 'many', FND_LISTEN: 'here', FND_LOG_LEVEL: 'loud' }
    const read = readConfig({}, env)
    expect(read.ok ? [] : read.errors).toHaveLength(3)
  })

  test.each([
    ['FND_MAX_REQUEST_HEADER_SIZE', '0'],
    ['FND_MAX_ADMIN_BODY_SIZE', '0'],
    ['FND_MAX_WAITING', '0'],
    ['FND_MAX_WAITING_PER_FN', '0'],
    ['FND_MAX_TMP_BYTES', '0'],
    ['FND_MAX_PIDS', '0'],
    ['FND_MAX_OPEN_FILES', '1'],
    ['FND_HOT_START_TIMEOUT_MSECS', '0'],
    ['FND_HOT_START_TIMEOUT_MSECS', '2147483648'],
    ['FND_SPARE_WORKERS', '65'],
    ['FND_DRAIN_TIMEOUT', '597h'],
    ['FND_WAIT_TIMEOUT', '-1s'],
    ['FND_PUBLIC_URL', 'fn.example.com'],
    ['FND_NO_AUTH', 'false # for now'],
    ['FND_REQUIRE_ISOLATION', 'maybe'],
    ['FND_CORS_ORIGINS', 'app.example'],
    ['FND_CORS_ORIGINS', 'https://*.app.example'],
    ['FND_CORS_ORIGINS', 'https://app.example/path'],
    ['FND_CORS_ORIGINS', 'https://'],
    ['FND_PROXY_HEADERS', 'x-client-ip'],
    ['FND_PROXY_HEADERS', 'forwarded'],
    ['FND_TRUSTED_PROXIES', 'proxy.example'],
    ['FND_TRUSTED_PROXIES', '10.0.0.0/33'],
  ])('%s=%s is refused, since fnd could not work with it', (name, value) => {
    const read = readConfig({}, { [name]: value })
    expect(read.ok ? [] : read.errors).toEqual([expect.stringContaining(`${name}: "${value}"`)])
  })

  test("Fn's 0 for unlimited response headers selects the default limit", () => {
    const { limits } = configFrom({ FN_MAX_HDR_RESPONSE_SIZE: '0', FN_MAX_RESPONSE_SIZE: '0' })
    expect(limits).toMatchObject({ responseHeaderBytesMax: 1024 * 1024, responseBytesMax: 0 })
  })

  test("Fn's names of log levels and formats work", () => {
    expect(configFrom({ FN_LOG_LEVEL: 'WARNING', FN_LOG_FORMAT: 'text' }).log).toEqual({
      level: 'warn',
      format: 'pretty',
    })
  })

  test("Docker's daemon, and the pause of idle containers", () => {
    const host = { kind: 'tcp', host: 'box', port: 2375, certDir: undefined }
    expect(configFrom({ DOCKER_HOST: 'tcp://box' }).docker).toMatchObject({ host })
    const both = { DOCKER_HOST: 'tcp://box', FND_DOCKER_HOST: 'unix:///d.sock' }
    expect(configFrom(both).docker).toMatchObject({ host: { kind: 'unix', path: '/d.sock' } })
    expect(configFrom({ DOCKER_HOST: 'none' }).docker.host).toBeUndefined()
    expect(readConfig({}, { DOCKER_HOST: 'ssh://box' }).ok).toBe(false)
    expect(configFrom({}).docker.pauseAfterMs).toBe(Number.POSITIVE_INFINITY)
    expect(configFrom({ FN_FREEZE_IDLE_MSECS: '50' }).docker.pauseAfterMs).toBe(50)
    expect(configFrom({ FND_FREEZE_IDLE_MSECS: '-1' }).docker.pauseAfterMs).toBe(Infinity)
  })

  test('origins are kept as browsers write them', () => {
    const given = 'https://App.Example:443/, http://localhost:3000, capacitor://localhost, null, *'
    expect(configFrom({ FND_CORS_ORIGINS: given }).cors.origins).toEqual([
      'https://app.example',
      'http://localhost:3000',
      'capacitor://localhost',
      'null',
      '*',
    ])
  })

  test('proxies are named by address or network', () => {
    const { proxies } = configFrom({ FND_TRUSTED_PROXIES: '10.1.0.0/16, 192.0.2.7, 2001:db8::/32' })
    const of = (address: string) => proxies.isTrusted?.(address)
    expect(['10.1.2.3', '192.0.2.7', '2001:db8::5'].map(of)).toEqual([true, true, true])
    expect(['10.2.0.1', '192.0.2.8', '::1', ''].map(of)).toEqual([false, false, false, false])
    expect(configFrom({}).proxies.isTrusted).toBeUndefined()
    expect(readConfig({}, { FND_PROXY_PROTOCOL: '1' }).ok).toBe(false)
  })

  test('--no-auth is only allowed on loopback', () => {
    expect(readConfig({ auth: false, listen: '0.0.0.0:1' }, {}).ok).toBe(false)
    expect(readConfig({ auth: false, listen: ':1' }, {}).ok).toBe(false)
    expect(readConfig({ auth: false }, {}).ok).toBe(false)
    for (const host of ['127.0.0.1', '[::1]', 'localhost']) {
      expect(configFrom({}, { auth: false, listen: `${host}:1` }).isAuthOff).toBe(true)
    }
  })
})

describe('a setting read from a file', () => {
  const utf16 = (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le')

  function readFromFile(name: string, bytes: string | Uint8Array) {
    const dir = tree({ value: bytes })
    return readConfig({ listen: '127.0.0.1:1' }, { [`${name}_FILE`]: join(dir, 'value') })
  }

  test.each([
    ['a newline', '7\n'],
    ['CRLF', '7\r\n'],
    ['blanks and empty lines', '\n 7\t\n\n'],
    ['a BOM', '\ufeff7\n'],
    ['quotes', '"7"\n'],
    ['single quotes', "'7 '"],
    ['UTF-16', utf16('7\r\n')],
    ['big-endian UTF-16', utf16('7\r\n').swap16()],
  ])('means the same with %s', (_, bytes) => {
    const read = readFromFile('FND_MAX_PIDS', bytes)
    expect(read.ok && read.config.exec.pidsMax).toBe(7)
    const off = typeof bytes === 'string' ? bytes.replace('7', 'false') : utf16('false')
    const shut = readFromFile('FND_NO_AUTH', off)
    expect(shut.ok && shut.config.isAuthOff).toBe(false)
  })

  test('an empty file sets nothing', () => {
    const read = readFromFile('FND_MAX_WAITING', ' \r\n')
    expect(read.ok && read.config.limits.waitingMax).toBe(20_000)
  })

  test.each([
    ['UTF-16 without a BOM', Buffer.from('false', 'utf16le'), 'save it as UTF-8'],
    ['a code page', Buffer.from('K\u00f6ln', 'latin1'), 'save it in that encoding'],
  ])('%s is refused with the cause', (_, bytes, cause) => {
    const read = readFromFile('FND_NO_AUTH', bytes)
    expect(read.ok ? [] : read.errors).toEqual([expect.stringContaining(cause)])
  })
})
