/**
 * An image registry for tests: Debian's docker-registry behind a TLS proxy that counts requests and
 * can hold them. Pulls and pushes need the user name and password.
 *
 * A daemon on the same host trusts it through `/etc/docker/certs.d/<host:port>/ca.crt`. On a
 * loopback address Docker accepts invalid certificates, and retries a refused request in plain
 * HTTP, so it reports a different error. Where that matters, listen on the address of a daemon's
 * bridge (`daemon.gateway`).
 */
import {
  closeSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Subprocess } from 'bun'
import type Docker from 'dockerode'
import type { AppCredential } from '../../../src/exec/docker/images/credentials.ts'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { makeCerts } from './certs.ts'
import { followProgress } from './images.ts'
import { isOwned, ownerText, readIfPresent } from './leftovers.ts'

export interface RegistryOptions {
  /** An address of this host. The default is loopback. */
  readonly address?: string
}

const startTimeoutMs = 20_000

export class Registry implements AsyncDisposable {
  readonly username = 'somebody'
  readonly password = 'secret of somebody'
  /** host:port, the prefix of its image names. */
  readonly name: string
  /** Requests so far, as `GET /v2/…`. */
  readonly requests: string[] = []
  /** Every request waits this long before it is passed on. */
  delayMs = 0
  readonly #dir: string
  readonly #registry: Subprocess
  readonly #proxy: Bun.Server<undefined>
  readonly #trustDir: string
  #gate: PromiseWithResolvers<void> | undefined

  private constructor(dir: string, port: number, options: RegistryOptions) {
    this.#dir = dir
    const address = options.address ?? '127.0.0.1'
    const certs = join(dir, 'certs')
    makeCerts(certs, [address])
    this.#registry = runRegistry(dir, port, `${this.username}:${hashOf(this.password)}`)
    this.#proxy = Bun.serve({
      hostname: address,
      port: 0,
      idleTimeout: 0,
      maxRequestBodySize: 4 * 2 ** 30,
      tls: {
        cert: readFileSync(join(certs, 'server-cert.pem')),
        key: readFileSync(join(certs, 'server-key.pem')),
      },
      fetch: request => this.#pass(request, `http://127.0.0.1:${port}`),
    })
    this.name = `${address}:${this.#proxy.port}`
    this.#trustDir = join(trustRoot, this.name)
    mkdirSync(this.#trustDir, { recursive: true })
    writeFileSync(join(this.#trustDir, ownerFile), ownerText())
    copyFileSync(join(certs, 'ca.pem'), join(this.#trustDir, 'ca.crt'))
  }

  /**
   * Resolves when the registry responds. Throws if docker-registry is missing or fails to start.
   */
  static async start(options: RegistryOptions = {}): Promise<Registry> {
    if (Bun.which('docker-registry') === null) {
      throw new Error('missing: docker-registry. Install it (see .ci/run).')
    }
    removeOldTrust()
    const dir = mkdtempSync(join(tmpdir(), 'fnd-registry-'))
    const registry = new Registry(dir, await freePort(), options)
    try {
      await registry.#isResponding()
    } catch (cause) {
      await registry.stop()
      throw cause
    }
    return registry
  }

  /** The credentials that a daemon needs to push and pull. */
  get authconfig(): Docker.AuthConfig {
    return { username: this.username, password: this.password, serveraddress: this.name }
  }

  /** The password as an app's credential. */
  get login(): AppCredential {
    const { name: host, username, password } = this
    return { host, username, password, identityToken: '', fingerprint: 'right' }
  }

  /** The text of a Docker config file that holds the password. */
  get dockerConfig(): string {
    const auth = Buffer.from(`${this.username}:${this.password}`).toString('base64')
    return JSON.stringify({ auths: { [this.name]: { auth } } })
  }

  /**
   * Pushes an image of `docker` under a new name, and removes that name from the daemon, so that it
   * must be pulled. Returns the new name. Pushing again under the same name moves the tag.
   */
  async push(docker: Docker, image: string, name: string): Promise<string> {
    const [repo = '', tag = 'latest'] = name.split(':')
    const full = `${this.name}/${repo}`
    await docker.getImage(image).tag({ repo: full, tag })
    const pushed = docker.getImage(`${full}:${tag}`)
    await followProgress(docker, await pushed.push({ tag, authconfig: this.authconfig }))
    await pushed.remove()
    return `${full}:${tag}`
  }

  /** How often an image's manifest was requested, under any name. Each pull requests it once. */
  get pulls(): number {
    return this.requests.filter(line => /^(GET|HEAD) \S*\/manifests\/(?!sha256:)/.test(line)).length
  }

  /** Requests wait until `release`. */
  hold(): void {
    this.#gate ??= Promise.withResolvers<void>()
  }

  release(): void {
    this.#gate?.resolve()
    this.#gate = undefined
  }

  async stop(): Promise<void> {
    this.release()
    await this.#proxy.stop(true)
    this.#registry.kill('SIGKILL')
    await this.#registry.exited
    rmSync(this.#trustDir, { recursive: true, force: true })
    rmSync(this.#dir, { recursive: true, force: true })
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  async #pass(request: Request, upstream: string): Promise<Response> {
    const { pathname, search } = new URL(request.url)
    // containerd tries without credentials first, which does not count as a separate pull.
    const mark = request.headers.has('authorization') ? '' : 'anonymous '
    this.requests.push(`${mark}${request.method} ${pathname}`)
    if (this.delayMs > 0) await Bun.sleep(this.delayMs)
    await this.#gate?.promise
    const passed = fetch(upstream + pathname + search, {
      method: request.method,
      headers: request.headers,
      body: request.body,
      redirect: 'manual',
      decompress: false,
    })
    return passed.catch(cause => new Response(String(cause), { status: 502 }))
  }

  async #isResponding(): Promise<void> {
    const asksForLogin = async () => {
      if (this.#registry.exitCode !== null) {
        const log = readFileSync(join(this.#dir, 'log'), 'utf8')
        throw new Error(`docker-registry failed to start:\n${log.slice(-3000)}`)
      }
      const options = { tls: { rejectUnauthorized: false } }
      const response = await fetch(`https://${this.name}/v2/`, options).catch(() => undefined)
      return response?.status === 401
    }
    await until(asksForLogin, 'docker-registry responds', startTimeoutMs)
    this.requests.length = 0
  }
}

function hashOf(password: string): string {
  return Bun.password.hashSync(password, { algorithm: 'bcrypt', cost: 4 })
}

function runRegistry(dir: string, port: number, credentials: string): Subprocess {
  writeFileSync(join(dir, 'htpasswd'), `${credentials}\n`)
  const config = {
    version: '0.1',
    log: { level: 'warn' },
    storage: { filesystem: { rootdirectory: join(dir, 'images') }, delete: { enabled: true } },
    http: { addr: `127.0.0.1:${port}`, relativeurls: true },
    auth: { htpasswd: { realm: 'fnd tests', path: join(dir, 'htpasswd') } },
  }
  // JSON is YAML.
  writeFileSync(join(dir, 'config.yml'), JSON.stringify(config))
  const log = openSync(join(dir, 'log'), 'a')
  const command = ['docker-registry', 'serve', join(dir, 'config.yml')]
  const child = Bun.spawn(['setpriv', '--pdeathsig', 'SIGKILL', ...command], {
    stdin: 'ignore',
    stdout: log,
    stderr: log,
  })
  closeSync(log)
  return child
}

/** Where every daemon on a host finds the CA certificates of registries. */
const trustRoot = '/etc/docker/certs.d'
const ownerFile = 'fnd-test.json'

/** Removes the registry CA certificates of tests that exited without cleaning up. */
function removeOldTrust(): void {
  if (!existsSync(trustRoot)) return
  for (const name of readdirSync(trustRoot)) {
    const file = join(trustRoot, name, ownerFile)
    if (!isOwned(readIfPresent(file))) {
      rmSync(join(trustRoot, name), { recursive: true, force: true })
    }
  }
}
