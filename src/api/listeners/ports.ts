/** The listeners for the admin API and the console, and where a browser finds the console. */
import { join } from 'node:path'
import { FndError, StartError } from '../../base/errors.ts'
import { readTextIfExists, writePrivateFile } from '../../base/files/fsync.ts'
import type { Logger } from '../../base/log.ts'
import {
  type Address,
  formatAddress,
  isEveryAddress,
  isLoopback,
} from '../../base/parse/address.ts'
import { Serial } from '../../base/serial.ts'
import { consolePortFor } from '../../config/admin.ts'
import type { Config } from '../../config/config.ts'
import type { OpenAddresses } from '../../health/addresses.ts'
import { callsBaseOf, clientAddress, type HttpRequest } from '../../http/server/request.ts'
import type { Listener } from '../../http/server/server.ts'
import { baseOf } from '../../http/url.ts'
import type { ConsoleAddress } from '../console/session-routes.ts'
import type { Side } from '../sides.ts'

export type AdminSide = Exclude<Side, 'calls'>
export type OpenSide = (side: AdminSide, address: Address) => Promise<Listener>

export const consolePath = '/fnd/console/'
/** Names the port that opened on demand, so that open tabs and bookmarks survive a restart. */
const portFile = 'console.port'
const loopback = '127.0.0.1'

type ConsoleListener = Listener & Address

export class AdminPorts {
  readonly #config: Config
  readonly #log: Logger
  readonly #addresses: OpenAddresses
  readonly #listeners: Listener[] = []
  #open: OpenSide | undefined
  #console: ConsoleListener | undefined
  /** Opens or moves the console's port. */
  readonly #changes = new Serial()
  #mainPort: number
  /** The admin listener's URL for clients on this machine. */
  adminUrl: string | undefined

  constructor(config: Config, log: Logger, addresses: OpenAddresses) {
    this.#config = config
    this.#log = log
    this.#addresses = addresses
    this.#mainPort = config.port
  }

  /** Rejects with `StartError` if a configured address cannot be bound. */
  async start(mainPort: number, open: OpenSide): Promise<void> {
    const { listen, console, consoleUrl } = this.#config.admin
    this.#mainPort = mainPort
    this.#open = open
    if (listen !== undefined) {
      this.adminUrl = (await this.#openFixed('--admin-listen', 'admin', listen)).url
    }
    if (typeof console === 'object') {
      const listener = await this.#openFixed('FND_CONSOLE_LISTEN', 'console', console)
      this.#console = { ...listener, host: console.host }
    } else if (console === 'on-demand') {
      const host = consoleUrl === '' ? this.#remembered()?.host : this.#config.host
      await this.#consoleListener(host).catch(err =>
        this.#log.warn({ err }, 'cannot open the console'),
      )
    }
  }

  async stop(isForced?: boolean): Promise<void> {
    this.#open = undefined
    await this.#changes.settled()
    await Promise.all(this.#listeners.map(listener => listener.stop(isForced)))
  }

  /** Where the sender of a request to another listener can call functions. */
  callsBase(request: HttpRequest): string {
    const { publicUrl, host, tls } = this.#config
    return publicUrl || this.#baseAt(request, { host, port: this.#mainPort }, tls !== undefined)
  }

  /** Opens the console's port if necessary. Rejects with `FndError` if the console is off. */
  async locate(request: HttpRequest, hasToken: boolean): Promise<ConsoleAddress> {
    const { admin, tls } = this.#config
    if (admin.console === 'off') {
      const message = 'The console is turned off on this node by FND_CONSOLE_LISTEN=off'
      throw new FndError('path-not-found', { message })
    }
    const isOnOwnPort = callsBaseOf(request) !== undefined || admin.console === 'admin'
    const listener = isOnOwnPort
      ? undefined
      : await this.#consoleListener(this.#hostAllowedFor(request, hasToken))
    if (admin.consoleUrl !== '') return { url: admin.consoleUrl + consolePath }
    if (isOnOwnPort) return { url: baseOf(request) + consolePath }
    if (listener === undefined) {
      const warning =
        'its port opens only for someone who has a token; run `fnd console`, or set ' +
        'FND_CONSOLE_LISTEN, and FND_CONSOLE_URL if a proxy is in front of it'
      return { url: '', warning }
    }
    const url = this.#baseAt(request, listener, listener.url.startsWith('https')) + consolePath
    const listen = formatAddress(listener)
    const { port } = new URL(request.url)
    const isProxied = ['forwarded', 'x-forwarded-for'].some(name => request.headers.has(name))
    if (!isProxied && Number(port || (tls ? 443 : 80)) === this.#mainPort) return { url, listen }
    const warning =
      `the console is on port ${listener.port} of the server, but this request came through a ` +
      'proxy, a tunnel or a port mapping; forward that port too, and name it in FND_CONSOLE_URL'
    return { url, listen, warning }
  }

  /** The client's own name for this machine is the best one, if it reaches the address. */
  #baseAt(request: HttpRequest, { host, port }: Address, isTls: boolean): string {
    const used = hostnameOf(request)
    const isReached = isLoopback(host) ? used === 'localhost' : !isLoopback(used)
    const name = isEveryAddress(host) || isReached ? used : host
    return new URL(`${isTls ? 'https' : 'http'}://${formatAddress({ host: name, port })}`).origin
  }

  async #openSide(side: AdminSide, address: Address): Promise<Listener> {
    if (this.#open === undefined) throw new FndError('shutting-down')
    const listener = await this.#open(side, address)
    this.#listeners.push(listener)
    return listener
  }

  #openFixed(setting: string, side: AdminSide, address: Address): Promise<Listener> {
    return this.#openSide(side, address).catch(cause => {
      if (!['EADDRINUSE', 'EADDRNOTAVAIL'].includes(cause.code)) throw cause
      const why = cause.code === 'EADDRINUSE' ? 'is in use' : 'is not an address of this machine'
      throw new StartError(`${setting}: ${formatAddress(address)} ${why}`, { cause })
    })
  }

  /** Without a token, only a visitor on this machine opens a port, and only on loopback. */
  #hostAllowedFor(request: HttpRequest, hasToken: boolean): string | undefined {
    const { host, admin } = this.#config
    if (hasToken || isLoopback(host) || admin.consoleUrl !== '') return host
    const isLocal = isLoopback(clientAddress(request)) && isLoopback(hostnameOf(request))
    return isLocal && isEveryAddress(host) ? loopback : undefined
  }

  /** Opens the port on `host`, or moves it there from loopback. Undefined if it stays closed. */
  #consoleListener(host: string | undefined): Promise<ConsoleListener | undefined> {
    return this.#changes.run(async () => {
      const isMovable = this.#config.admin.console === 'on-demand' && this.#isLoopbackOnly()
      if (this.#console !== undefined && !isMovable) return this.#console
      if (host === undefined) return undefined
      if (this.#console?.host !== host) await this.#openOnDemand(host)
      return this.#console
    })
  }

  #isLoopbackOnly(): boolean {
    return this.#console?.host === loopback && isEveryAddress(this.#config.host)
  }

  async #openOnDemand(host: string): Promise<void> {
    const { port: mainPort, dataDir } = this.#config
    await this.#console?.stop(true)
    this.#console = undefined
    this.#addresses.set('console', undefined)
    const ports = [consolePortFor(mainPort), this.#remembered()?.port ?? 0].filter(one => one > 0)
    this.#console = { ...(await this.#openFirstFree(host, [...ports, 0])), host }
    const text = `${this.#console.port}${this.#isLoopbackOnly() ? ' loopback' : ''}\n`
    await writePrivateFile(join(dataDir, portFile), text).catch(err =>
      this.#log.warn({ err }, "cannot save the console's port; it closes at the next restart"),
    )
  }

  #openFirstFree(host: string, [port = 0, ...rest]: readonly number[]): Promise<Listener> {
    return this.#openSide('console', { host, port }).catch(cause => {
      if (cause.code !== 'EADDRINUSE' || rest.length === 0) throw cause
      return this.#openFirstFree(host, rest)
    })
  }

  #remembered(): Address | undefined {
    const { dataDir, host } = this.#config
    const [digits, where] = (readTextIfExists(join(dataDir, portFile)) ?? '').trim().split(' ')
    const port = Number(digits)
    if (!(Number.isInteger(port) && port > 0 && port <= 65_535)) return undefined
    if (where === undefined || isLoopback(host)) return { host, port }
    return isEveryAddress(host) ? { host: loopback, port } : undefined
  }
}

function hostnameOf({ url }: HttpRequest): string {
  return new URL(url).hostname.replace(/^\[|\]$/g, '')
}
