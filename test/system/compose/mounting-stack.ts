/** A Compose project whose services run the shell commands that a test sends them. */
import { expect } from 'bun:test'
import type Docker from 'dockerode'
import { bareEnv } from '../../cli/run-cli.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, type Fnd } from '../../e2e/fnd.ts'
import { makeServiceImage } from '../docker/service-images.ts'

export const shellScript =
  '#!/bin/sh\nprintf "Content-Type: text/plain\\r\\n\\r\\n"\nsh -c "$HTTP_X_LINE" 2>&1\n'

export function makeShellImage(docker: Docker) {
  return makeServiceImage(
    docker,
    'httpd',
    'shell:1',
    ['CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]'],
    {
      '/www/cgi-bin/sh': shellScript,
    },
  )
}

export function shellService(volumes: string[], more = {}) {
  return {
    image: 'shell:1',
    pull_policy: 'never',
    ports: [8080],
    stop_grace_period: '1s',
    volumes,
    ...more,
  }
}

export class MountingStack extends Workspace {
  readonly #fnd: Fnd
  readonly #app: string

  constructor(fnd: Fnd, app: string, files = {}) {
    super(fnd, files)
    this.#fnd = fnd
    this.#app = app
  }

  /** Returns the messages. */
  async deploy(
    services: object,
    { code = 0, client = binary, top = {}, dockerHost = 'none' } = {},
  ) {
    this.write({ 'compose.yaml': JSON.stringify({ name: this.#app, services, ...top }) })
    const env = { ...bareEnv({ server: this.#fnd }), DOCKER_HOST: dockerHost }
    const { exitCode, stderr } = await Bun.$`${client} deploy compose.yaml`
      .cwd(this.dir)
      .env(env)
      .quiet()
      .nothrow()
    expect(exitCode, String(stderr)).toBe(code)
    return String(stderr)
  }

  async sh(service: string, line: string) {
    const headers = { host: `${service}.${this.#app}.localhost`, 'x-line': line }
    return (await this.get('/cgi-bin/sh', { headers })).trim()
  }
}
