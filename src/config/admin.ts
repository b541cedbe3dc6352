/** Where the admin API and the console are served, apart from the functions. */
import { type Address, isLoopback, parseListen } from '../base/parse/address.ts'
import type { Reader } from './reader.ts'

export interface AdminConfig {
  /** If set, the main listener serves only calls and health checks. */
  readonly listen: Address | undefined
  /** `on-demand` opens a port at the first visit. `admin` means only on the admin listener. */
  readonly console: Address | 'on-demand' | 'admin' | 'off'
  /** Where browsers reach the console behind a proxy, without a trailing slash; or `''`. */
  readonly consoleUrl: string
}

export interface AdminFlags {
  readonly adminListen?: string
}

interface MainListener {
  readonly port: number | undefined
  readonly publicUrl: string
  readonly isAuthOff: boolean
}

export function readAdmin(read: Reader, flags: AdminFlags, main: MainListener): AdminConfig {
  const addressIn = (name: string, text: string): Address | undefined => {
    if (text === '') return undefined
    const address = parseListen(text)
    if (address === undefined) {
      read.errors.push(`${name}: "${text}" is not host:port, for example 127.0.0.1:9000`)
    } else if (main.isAuthOff && !isLoopback(address.host)) {
      read.errors.push(`${name}: --no-auth is allowed on loopback only`)
    } else if (address.port !== 0 && address.port === main.port) {
      read.errors.push(`${name}: functions are served on port ${main.port}; choose another`)
    }
    return address
  }
  const listen = addressIn('--admin-listen', flags.adminListen ?? read.text('FND_ADMIN_LISTEN'))
  const text = read.text('FND_CONSOLE_LISTEN')
  const console = text === 'off' ? text : addressIn('FND_CONSOLE_LISTEN', text)
  return {
    listen,
    console: console ?? (listen === undefined ? 'on-demand' : 'admin'),
    consoleUrl: readConsoleUrl(read, main.publicUrl),
  }
}

function readConsoleUrl(read: Reader, publicUrl: string): string {
  const text = read.text('FND_CONSOLE_URL')
  if (text === '') return ''
  const url = /^https?:\/\//i.test(text) ? URL.parse(text) : null
  if (url === null) {
    read.errors.push(`FND_CONSOLE_URL: "${text}" is not a URL such as https://ops.example.com`)
    return ''
  }
  if (url.origin === URL.parse(publicUrl)?.origin) {
    read.errors.push(
      `FND_CONSOLE_URL: functions are served at ${url.origin} too, so their pages could read ` +
        "the console's credential; use another host name or port",
    )
  }
  return url.origin + url.pathname.replace(/(?:\/fnd\/console)?\/*$/, '')
}

/** The first choice for a port that opens on demand; 0 for any. Browsers refuse port 10080. */
export function consolePortFor(mainPort: number): number {
  const port = mainPort < 1024 ? 18_080 : mainPort + 10_000
  return mainPort === 0 || port > 65_535 ? 0 : port
}
