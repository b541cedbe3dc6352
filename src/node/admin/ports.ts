/** The listeners for the admin API and the console, and where a browser finds the console. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ConsoleAddress } from '../../api/console/session-routes.ts'
import type { Side } from '../../api/sides.ts'
import { type Address, formatAddress, isLoopback } from '../../base/address.ts'
import { FndError, StartError } from '../../base/errors.ts'
import { writePrivateFile } from '../../base/fsync.ts'
import type { Logger } from '../../base/log.ts'
import { consolePortFor } from '../../config/admin.ts'
import type { Config } from '../../config/config.ts'
import { callsBaseOf, type HttpRequest } from '../../http/server/request.ts'
import { baseOf } from '../../http/url.ts'
import type { Listener } from '../port.ts'

export type AdminSide = Exclude<Side, 'calls'>
export type OpenSide = (side: AdminSide, address: Address) => Promise<Listener>

export const consolePath = '/fnd/console/'
/** Names the port that opened on demand, so that open tabs and bookmarks survive a restart. */
const portFile = 'console.port'

export class AdminPorts {
  readonly #config: Config
  readonly #log: Logger
  readonly #listeners: Listener[] = []
  #open: OpenSide | undefined
  #console: Promise<Listener> | undefined
  #mainPort: number
  /** The admin listener's URL for clients on this machine. */
  adminUrl: string | undefined

  constructor(config: Config, log: Logger) {
    this.#config = config
    this.#log = log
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
      this.#console = this.#openFixed('FND_CONSOLE_LISTEN', 'console', console)
      await this.#console
    } else if (console === 'on-demand' && (consoleUrl || this.#rememberedPort())) {
      await this.#consoleListener().catch(err => this.#log.warn({ err }, 'cannot open the console'))
    }
  }

  async stop(isForced?: boolean): Promise<void> {
    this.#open = undefined
    await Promise.allSettled([this.#console])
    await Promise.all(this.#listeners.map(listener => listener.stop(isForced)))
  }

  /** Where the sender of a request to another listener can call functions. */
  callsBase(request: HttpRequest): string {
    const { publicUrl, host, tls } = this.#config
    return publicUrl || this.#baseAt(request, { host, port: this.#mainPort }, tls !== undefined)
  }

  /** Opens the console's port if necessary. Rejects with `FndError` if the console is off. */
  async locate(request: HttpRequest): Promise<ConsoleAddress> {
    const { admin, host, tls } = this.#config
    if (admin.console === 'off') {
      const message = 'The console is turned off on this node by FND_CONSOLE_LISTEN=off'
      throw new FndError('path-not-found', { message })
    }
    const isOnOwnPort = callsBaseOf(request) !== undefined || admin.console === 'admin'
    const listener = isOnOwnPort ? undefined : await this.#consoleListener()
    if (admin.consoleUrl !== '') return { url: admin.consoleUrl + consolePath }
    if (listener === undefined) return { url: baseOf(request) + consolePath }
    const address = { host: Object(admin.console).host ?? host, port: listener.port }
    const url = this.#baseAt(request, address, listener.url.startsWith('https')) + consolePath
    const { port } = new URL(request.url)
    const isProxied = ['forwarded', 'x-forwarded-for'].some(name => request.headers.has(name))
    if (!isProxied && Number(port || (tls ? 443 : 80)) === this.#mainPort) return { url }
    const warning =
      `the console is on port ${listener.port} of the server, but this request came through a ` +
      'proxy, a tunnel or a port mapping; forward that port too, and name it in FND_CONSOLE_URL'
    return { url, warning }
  }

  /** The client's own name for this machine is the best one, if it reaches the address. */
  #baseAt(request: HttpRequest, { host, port }: Address, isTls: boolean): string {
    const used = new URL(request.url).hostname.replace(/^\[|\]$/g, '')
    const isWildcard = host === '0.0.0.0' || host === '::'
    const name = isWildcard || isLoopback(host) === isLoopback(used) ? used : host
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

  #consoleListener(): Promise<Listener> {
    this.#console ??= this.#openOnDemand().catch(error => {
      this.#console = undefined
      throw error
    })
    return this.#console
  }

  async #openOnDemand(): Promise<Listener> {
    const { host, port: mainPort, dataDir } = this.#config
    const ports = [consolePortFor(mainPort), this.#rememberedPort() ?? 0].filter(one => one > 0)
    const listener = await this.#openFirstFree(host, [...ports, 0])
    const { port } = listener
    this.#log.info({ port }, `the console listens on ${listener.url}${consolePath}`)
    await writePrivateFile(join(dataDir, portFile), `${port}\n`).catch(err =>
      this.#log.warn({ err }, "cannot save the console's port; it closes at the next restart"),
    )
    return listener
  }

  #openFirstFree(host: string, [port = 0, ...rest]: readonly number[]): Promise<Listener> {
    return this.#openSide('console', { host, port }).catch(cause => {
      if (cause.code !== 'EADDRINUSE' || rest.length === 0) throw cause
      return this.#openFirstFree(host, rest)
    })
  }

  #rememberedPort(): number | undefined {
    try {
      const port = Number(readFileSync(join(this.#config.dataDir, portFile), 'utf8'))
      return Number.isInteger(port) && port > 0 && port <= 65_535 ? port : undefined
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return undefined
      throw cause
    }
  }
}
