/** A writer, a front server that reads its volumes, and an unrelated database, all from busybox. */
import { expect } from 'bun:test'
import type Docker from 'dockerode'
import type { Workspace } from '../deploy/workspace.ts'
import { makeServiceImage } from '../system/docker/service-images.ts'
import { until } from '../until.ts'

const start = `#!/bin/sh
cat /proc/sys/kernel/random/uuid > /tmp/run
exec httpd -f -p $PORT -h /ctl`
/** Runs the body of a request in the container that serves. */
const shell = `#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
sh -c "$(head -c $CONTENT_LENGTH)" 2>&1`

export const stackFiles = {
  'web/Dockerfile': `FROM front:1
RUN mkdir -p /srv/code /srv/media && echo seeded > /srv/code/index && chown -R node:nginx /srv/*
USER node`,
}

const common = { mode: 'service', keep_image_volumes: true, stop_timeout: 1 }
export const front = {
  ...common,
  image: 'front:1',
  named_volumes: ['code:/site:ro', 'media:/site/up/media:ro'],
}
export const web = {
  ...common,
  code: 'web',
  dockerfile: 'Dockerfile',
  named_volumes: ['code:/srv/code', 'media:/srv/media'],
}
export const db = { ...common, image: 'db:1' }

export async function makeStackImages(docker: Docker): Promise<void> {
  const files = { '/start': start, '/ctl/cgi-bin/sh': shell, '/ctl/index.html': 'up' }
  await makeServiceImage(docker, 'httpd', 'front:1', ['CMD ["/start"]'], files)
  await makeServiceImage(docker, 'httpd', 'db:1', ['CMD ["/start"]', 'VOLUME /var/db/rows'], files)
}

export class SharedStack {
  readonly #work: Workspace
  readonly #app: string
  readonly #env: Record<string, string>

  constructor(work: Workspace, app: string, dockerHost: string) {
    this.#work = work
    this.#app = app
    this.#env = { DOCKER_HOST: dockerHost }
  }

  /** Returns all that it prints. */
  async deploy(functions: object, flags = '', code = 0): Promise<string> {
    this.#work.write({ 'app.yaml': JSON.stringify({ name: this.#app, functions }) })
    const run = await this.#work.run(`deploy . ${flags}`.trim(), { env: this.#env })
    expect(run.code, run.stderr).toBe(code)
    return run.stderr + run.stdout
  }

  async sh(service: string, body: string): Promise<string> {
    const url = `/t/${this.#app}/${service}/cgi-bin/sh`
    return (await this.#work.get(url, { method: 'POST', body })).trim()
  }

  /** It differs for each start of a container. */
  async runOf(service: string): Promise<string> {
    const read = () => this.sh(service, 'cat /tmp/run')
    await until(async () => (await read()).length === 36, `${service} serves`, 90_000)
    return read()
  }
}
