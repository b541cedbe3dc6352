/** What the reader of a recipe has: a running server, and a shell that is logged in to it. */

import { expect } from 'bun:test'
import { mkdirSync, mkdtempSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { bareEnv } from '../../cli/run-cli.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { withClosedHost } from '../../launcher.ts'
import { until } from '../../until.ts'
import { makeCerts } from '../docker/certs.ts'
import { Daemon } from '../docker/daemon.ts'
import { type ImageName, importImage } from './images.ts'

/** A first run also installs the programs. */
export const recipeMs = 840_000
export const waitMs = 180_000

interface ServerOptions {
  /** With images, the server and its readers share a Docker daemon. */
  readonly images?: readonly ImageName[]
  /** Otherwise it has a certificate for `*.example.com`. */
  readonly isPlainHttp?: boolean
}

export interface Server extends AsyncDisposable {
  readonly fnd: Fnd
  readonly caFile: string
  readonly dockerHost: string
}

export async function startServer({ images = [], isPlainHttp }: ServerOptions): Promise<Server> {
  await using stack = new AsyncDisposableStack()
  const daemon = images.length > 0 ? await Daemon.start({ bridge: true, diskMb: 4096 }) : undefined
  stack.use(daemon)
  // The node stores many small files, which a busy disk takes a minute to delete.
  const dir = mkdtempSync(join(tmpdir(), 'fnd-recipe-'))
  await $`mount -t tmpfs -o size=8g none ${dir}`
  stack.defer(async () => void (await $`umount --lazy ${dir} && rmdir ${dir}`))
  process.env.TMPDIR = dir
  if (daemon !== undefined) for (const name of images) await importImage(daemon, name)

  makeCerts(dir, ['127.0.0.1', '*.example.com'])
  const tls = {
    FND_TLS_CERT_FILE: join(dir, 'server-cert.pem'),
    FND_TLS_KEY_FILE: join(dir, 'server-key.pem'),
    FND_PUBLIC_URL: 'https://fn.example.com',
  }
  const dockerHost = daemon?.host ?? 'none'
  const env = { DOCKER_HOST: dockerHost, FND_NETWORK_POOL_SIZE: '0', FND_SPARE_WORKERS: '0' }
  const fnd = stack.use(await Fnd.start({ ...withClosedHost, ...env, ...(isPlainHttp ? {} : tls) }))
  // Containers outlive a node that is killed, and would keep its directory in use.
  stack.defer(() => fnd.stop('SIGKILL').then(() => daemon?.stop()))
  return Object.assign(stack.move(), { fnd, caFile: join(dir, 'ca.pem'), dockerHost })
}

/** A home directory, which goes with the server. Scripts run in its subdirectory `project`. */
export class Reader {
  readonly home: string
  readonly #work: Workspace
  readonly #env: Record<string, string>

  constructor({ fnd, caFile, dockerHost }: Pick<Server, 'fnd' | 'caFile' | 'dockerHost'>) {
    this.#work = new Workspace(fnd, {
      '.curlrc': `connect-to = "::127.0.0.1:${fnd.port}"\ncacert = "${caFile}"\n`,
    })
    this.home = this.#work.dir
    for (const name of ['bin', 'project']) mkdirSync(join(this.home, name))
    symlinkSync(binary, join(this.home, 'bin/fnd'))
    const env = {
      PATH: `${this.home}/bin:${process.env.PATH}`,
      HOME: this.home,
      TMPDIR: tmpdir(),
      DOCKER_HOST: dockerHost,
      FND_CA_FILE: caFile,
      NEXT_TELEMETRY_DISABLED: '1',
    }
    this.#env = bareEnv({ server: fnd, env })
  }

  write(files: Readonly<Record<string, string>>): void {
    for (const [name, text] of Object.entries(files)) {
      this.#work.write({ [join('project', name)]: text })
    }
  }

  /** Returns both output streams. Every command must succeed. */
  async run(script: string): Promise<string> {
    const child = Bun.spawn(['bash', '-euo', 'pipefail', '-c', `exec 2>&1\n${script}`], {
      cwd: join(this.home, 'project'),
      env: this.#env,
    })
    const output = await child.stdout.text()
    expect(await child.exited, `${script}\n${output}`).toBe(0)
    return output.trim()
  }

  /** Runs a script on a terminal, and types each answer when its prompt has appeared. */
  async type(script: string, ...dialogue: [prompt: string, answer: string][]): Promise<string> {
    const shell = 'stty rows 50 cols 200; bash -euo pipefail -c "$SCRIPT"'
    await using child = Bun.spawn(['script', '-qec', shell, '/dev/null'], {
      cwd: join(this.home, 'project'),
      env: { ...this.#env, SCRIPT: script, TERM: 'dumb', NO_COLOR: '1' },
      stdin: 'pipe',
      timeout: waitMs,
    })
    let output = ''
    let answeredAt = 0
    for await (const chunk of child.stdout) {
      output += Buffer.from(chunk)
      const [next] = dialogue
      if (next === undefined || !output.includes(next[0], answeredAt)) continue
      dialogue.shift()
      answeredAt = output.length
      child.stdin.write(`${next[1]}\n`)
      await child.stdin.flush()
    }
    expect([await child.exited, dialogue], `${script}\n${output}`).toEqual([0, []])
    return output
  }

  /** Like a browser, it keeps cookies and follows redirects. */
  visit(url: string, flags = ''): Promise<string> {
    return this.run(`curl -sSL --fail-with-body -b ~/cookies -c ~/cookies ${flags} '${url}'`)
  }

  async statusOf(url: string, flags = ''): Promise<number> {
    return Number(await this.run(`curl -sS -o /dev/null -w '%{http_code}' ${flags} '${url}'`))
  }

  /** Repeats a script until its output matches. */
  async waitFor(script: string, pattern: RegExp): Promise<void> {
    const matches = async () => pattern.test(await this.run(script)) || Bun.sleep(1000)
    await until(matches, `${script} prints ${pattern}`, waitMs)
  }
}

/** Returns the value of a form's hidden field. */
export function fieldOf(html: string, name: string): string {
  const value = new RegExp(`name="${name}" value="([^"]+)"`).exec(html)?.[1]
  if (value === undefined) throw new Error(`there is no field ${name} in ${html}`)
  return value
}
